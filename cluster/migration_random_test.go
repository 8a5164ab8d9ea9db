package cluster

import (
	"context"
	"errors"
	"fmt"
	"math/rand/v2"
	"os"
	"sync"
	"testing"
	"time"

	"murder/cluster/admin"
	"murder/internal/mbox"
	"murder/internal/sleep"
	"murder/test/kit/safety"
)

// backendOf is a backend that changes mailboxes of its own, through the cluster or at the old master itself, and remembers
// what it was told.
type backendOf struct {
	*murderRig
	at     *Node
	server string
	direct bool
	rand   *rand.Rand
	names  map[string]*memory
	acked  int
}

// memory is what a backend knows of a mailbox.
type memory struct {
	acl    mbox.ACL // "" if it was deleted
	unsure bool     // the last answer did not come
}

func (b *backendOf) work(ctx context.Context) {
	session := by(b.server, "f1-"+b.server+"-1")
	for i := 0; ctx.Err() == nil; i++ {
		name := fmt.Sprintf("user.%s.%d", b.server, b.rand.IntN(12))
		now := b.names[name]
		if now == nil {
			now = &memory{}
			b.names[name] = now
		}
		w := mbox.Write{Kind: mbox.Delete, Name: mbox.Name(name), By: session}
		next := mbox.ACL("")
		if now.acl == "" || b.rand.IntN(3) > 0 {
			next = mbox.ACL(fmt.Sprintf("u%d\tlrs\t", i))
			w.Kind, w.Location, w.ACL = mbox.Activate, mbox.At(mbox.Server(b.server), "default"), next
		}
		if b.direct {
			if w.Kind == mbox.Delete { // what the master lacks after a time without a stream it gets again
				continue
			}
			if b.old.alive() {
				b.old.write(w)
				now.acl = next
			}
			sleep.For(ctx, 5*time.Millisecond)
			continue
		}
		// Who gives up has been told nothing: the test ends only after an answer.
		limited, cancel := context.WithTimeout(context.Background(), longEnough)
		verdicts, err := b.at.Write(limited, []mbox.Write{w})
		cancel()
		switch {
		case errors.Is(err, mbox.ErrUnavailable):
		case err != nil:
			now.unsure = true
		case verdicts[0].Outcome != mbox.Done:
			b.t.Errorf("%s of %s by %s: %+v", w.Kind, name, b.server, verdicts[0])
		default:
			now.acl, now.unsure = next, false
			b.acked++
		}
		sleep.For(ctx, time.Millisecond)
	}
}

// check compares a map with what the backend was told.
func (b *backendOf) check(what string, get func(string) mbox.Entry) {
	for name, m := range b.names {
		e := get(name)
		if !m.unsure && (e.State == mbox.Active) != (m.acl != "") || !m.unsure && e.ACL != m.acl {
			b.t.Errorf(safety.Violation+"%s has %+v, and %s was told that it is %q", what, e, b.server, m.acl)
		}
	}
}

// Phases change, leaders and the old master die, while backends write: afterwards both maps are equal, and nothing that
// was acknowledged is lost.
func TestMigrationAtRandom(t *testing.T) {
	t.Parallel()
	seeds := []uint64{1, 2}
	if os.Getenv("MURDER_LONG") != "" {
		seeds = []uint64{uint64(time.Now().UnixNano())}
	}
	for _, seed := range seeds {
		t.Run(fmt.Sprint(seed), func(t *testing.T) {
			t.Parallel()
			migrateAtRandom(t, seed)
		})
	}
}

func migrateAtRandom(t *testing.T, seed uint64) {
	m := startMurder(t, 3, 1)
	m.follow()
	r := rand.New(rand.NewPCG(seed, 0))
	ctx, stop := context.WithCancel(t.Context())
	defer stop()
	var wg sync.WaitGroup
	var backends []*backendOf
	for i := range 4 {
		b := &backendOf{murderRig: m, at: m.nodes["f1"], server: fmt.Sprint("b", i), direct: i == 3, rand: rand.New(rand.NewPCG(seed, uint64(i+1))), names: make(map[string]*memory)}
		backends = append(backends, b)
		wg.Go(func() { b.work(ctx) })
	}
	for range 12 {
		what := r.IntN(6)
		switch what {
		case 0, 1:
			m.try(admin.MigrateTakeover, admin.MigrationRequest{})
		case 2, 3:
			m.try(admin.MigrateRollback, admin.MigrationRequest{})
		case 4:
			id := m.waitLeader().cfg.NodeID
			cfg := m.cfgs[id]
			m.kill(id)
			sleep.For(ctx, time.Duration(r.IntN(200))*time.Millisecond)
			m.open(cfg)
			m.waitVoters(3)
		case 5:
			m.old.die()
			sleep.For(ctx, time.Duration(r.IntN(500))*time.Millisecond)
			m.old.recover()
		}
		sleep.For(ctx, time.Duration(r.IntN(100))*time.Millisecond)
		t.Logf("%d: %s", what, m.status().Phase)
	}
	stop()
	wg.Wait()
	m.following()
	m.equal()
	f1, acked := m.nodes["f1"], 0
	for _, b := range backends {
		b.check("the old master", m.old.get)
		b.check("the cluster", func(name string) mbox.Entry { e, _ := f1.View().Get(mbox.Name(name)); return e })
		acked += b.acked
	}
	t.Logf("%d writes were acknowledged", acked)
	if acked == 0 {
		t.Error("nothing was written")
	}
}

// try changes the phase if nothing stands against it.
func (m *murderRig) try(do string, req admin.MigrationRequest) {
	if p, err := m.plan(do, req); err == nil && !p.Applied {
		req.Apply, req.Index = true, p.Index
		m.plan(do, req)
	}
}
