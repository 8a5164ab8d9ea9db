package backends

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"time"

	"murder/cluster/admin"
	"murder/cluster/consensus/lead"
	"murder/cluster/peer/identity"
	"murder/cluster/service"
	"murder/fsm"
	"murder/internal/backend"
	"murder/internal/imapclient"
	"murder/internal/mbox"
)

// A new backend is pending, and gets no new users, until it has logged in to MUPDATE and every frontend that responds
// has logged in to it over IMAP and LMTP.

var callProbe = service.Method[probeQuery, []string]{Name: "backend-probe", Access: service.Coordinators, NotToAgents: true}

const (
	// refusalPause outlasts the time for which the IMAP proxy avoids a backend that has refused its password.
	refusalPause   = 6 * time.Second
	admitFirstWait = time.Second
	admitMaxWait   = 15 * time.Second
)

func loggedIn(v *fsm.View, b fsm.Backend) bool {
	return b.Login.Used || v.Setting(fsm.SettingBackend+string(b.Name)) != ""
}

// admitPending is the leader task. It backs off while a backend's record stays the same.
func (r *Registry) admitPending(ctx context.Context, _ *lead.Term) {
	type retry struct {
		index uint64
		wait  time.Duration
		at    time.Time
	}
	var retries map[mbox.Server]retry
	tick := time.NewTicker(admitFirstWait)
	defer tick.Stop()
	for {
		select {
		case <-ctx.Done():
			return
		case <-tick.C:
		}
		v, next := r.host.State(), map[mbox.Server]retry{}
		for b := range v.RegisteredBackends {
			if !b.Pending || !loggedIn(v, b) {
				continue
			}
			last := retries[b.Name]
			if last.index != b.Index {
				last = retry{}
			}
			if time.Now().After(last.at) {
				r.admit(ctx, b)
				wait := min(max(2*last.wait, admitFirstWait), admitMaxWait)
				last = retry{b.Index, wait, time.Now().Add(wait)}
			}
			next[b.Name] = last
		}
		retries = next
	}
}

// admit ends a backend's pending state if the frontends can use it with the settings of b.
func (r *Registry) admit(ctx context.Context, b fsm.Backend) {
	failed := func(failure string) bool { return failure != "" }
	results := gatherProbes(ctx, r.host, callProbe, probeQuery{query: query{b.Name, b.Index}}, failed)
	if len(results) == 0 || slices.ContainsFunc(results, failed) {
		return
	}
	b.Pending = false
	if r.host.Propose(ctx, fsm.PutBackend{Backend: b}) == nil {
		r.host.Audit(admin.SiteEvent{Subject: string(b.Name), Text: "was opened to new users"})
		r.host.Log.Info("the frontends can use the new backend; it gets new users from now on", "backend", string(b.Name))
	}
}

// probe returns nothing on a node that is no frontend. Otherwise it returns one string: why the backend is unusable, or "".
func (r *Registry) probe(ctx context.Context, _ identity.Member, q probeQuery) ([]string, error) {
	set := r.openSet()
	if set == nil {
		return nil, nil
	}
	ctx, cancel := context.WithTimeout(ctx, q.limit())
	defer cancel()
	err := r.host.AwaitIndex(ctx, q.Index, service.CallTimeout)
	if err == nil {
		err = r.tryBackend(ctx, set, q.Server)
	}
	r.mu.Lock()
	defer r.mu.Unlock()
	if delete(r.probeErrors, q.Server); err != nil {
		r.probeErrors[q.Server] = err.Error()
	}
	return []string{r.probeErrors[q.Server]}, nil
}

func (r *Registry) lastProbe(name mbox.Server) string {
	r.mu.Lock()
	defer r.mu.Unlock()
	return r.probeErrors[name]
}

func (r *Registry) tryBackend(ctx context.Context, set *backend.Set, name mbox.Server) error {
	c, err := imapclient.Dialer{Backends: set}.Connect(ctx, name, "", "")
	if err != nil {
		return fmt.Errorf("IMAP: %w", err)
	}
	c.Net.Leave("z LOGOUT\r\n")
	if slices.ContainsFunc(set.State(name), func(s backend.State) bool { return s.Service == backend.IMAP && time.Since(s.RefusedAt) < refusalPause }) {
		return errors.New("IMAP: it refused the frontend's password a moment ago")
	}
	if probe := r.local.Load().ProbeLMTP; probe != nil {
		if err := probe(ctx, name); err != nil {
			return fmt.Errorf("LMTP: %w", err)
		}
	}
	return nil
}
