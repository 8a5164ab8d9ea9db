//go:build cyrus

package moves

import (
	"context"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"strings"
	"sync"
	"syscall"
	"testing"
	"time"

	"murder/test/cyrus"
	"murder/test/kit/harness"
	"murder/test/kit/lmtpline"
	"murder/test/kit/mailuser"
	"murder/test/kit/safety"
)

const relayedBytes = `murder_replication_bytes_total{backend="be1.rig.test"}`

// createReaders creates users on a partition of be1.
func (s *relaySite) createReaders(t testing.TB, partition string, count int) (users []string) {
	t.Helper()
	for i := range count {
		users = append(users, fmt.Sprint(partition, i))
		s.as(t, s.be1, "cyrus", "CREATE user."+users[i]+" "+partition)
	}
	noError(t, s.AwaitBackends(t.Context()))
	s.awaitReplicated(t)
	return users
}

// post delivers a message to several users in one transaction.
func (s *relaySite) post(text string, users ...string) error {
	c, err := lmtpline.Dial(s.Addr("f1", "lmtp"))
	if err != nil {
		return err
	}
	defer c.Close()

	replies, err := c.Deliver(text, users...)
	for _, reply := range replies {
		err = errors.Join(err, pairCheck(reply.Code == 250, reply))
	}
	return err
}

// spoolBytes returns the disk space that a node's partitions use.
func spoolBytes(t testing.TB, n *cyrus.Node) (total float64) {
	t.Helper()
	counted := map[uint64]bool{}
	for _, dir := range []string{"spool", "spool2"} {
		noError(t, filepath.WalkDir(filepath.Join(n.Dir(), dir), func(path string, _ fs.DirEntry, _ error) error {
			var st syscall.Stat_t
			exists := syscall.Lstat(path, &st) == nil // staged files come and go
			if exists && !counted[st.Ino] {
				counted[st.Ino], total = true, total+float64(st.Blocks*512)
			}
			return nil
		}))
	}
	return total
}

func messagePath(t *testing.T, n *cyrus.Node, user string, uid int) string {
	t.Helper()
	return fmt.Sprintf("%s/%d.", strings.TrimSpace(must[string](t)(n.Exec("mbpath", "user."+user))), uid)
}

// wantSameMessage compares a message file on both servers.
func (s *relaySite) wantSameMessage(t *testing.T, user string, uid int) {
	t.Helper()
	read := func(n *cyrus.Node) string { return string(must[[]byte](t)(os.ReadFile(messagePath(t, n, user, uid)))) }
	if read(s.be1) != read(s.be2) {
		t.Errorf(safety.Violation+"message %d of %s differs on the replica", uid, user)
	}
}

func TestListMailIsReplicatedOnce(t *testing.T) {
	t.Parallel()
	const size = 1_000_000
	s := startModeSite(t, 1, "require")
	users := append(s.createReaders(t, "default", 6), s.createReaders(t, "second", 6)...)
	stored, relayed, compared := spoolBytes(t, s.be2), s.sum(t, relayedBytes, "c1"), s.comparisons(t)

	noError(t, s.post(mailuser.Message("list", size), users...))
	for _, user := range users {
		s.wantSameMessage(t, user, 1)
	}
	stored, relayed = spoolBytes(t, s.be2)-stored, s.sum(t, relayedBytes, "c1")-relayed
	if stored > 2.5*size || relayed > 4.5*size {
		t.Errorf("%.0f bytes stored and %.0f relayed, want one copy and one test file for each partition", stored, relayed)
	}
	if s.comparisons(t) != compared {
		t.Error("the relay has not recognized the linked deliveries")
	}

	sent := 0
	pairAwait(t, "a reading of the free space replaces the test files", func() error {
		sent++
		before := s.sum(t, relayedBytes, "c1")
		noError(t, s.post(mailuser.Message(fmt.Sprint("later", sent), size), users[:6]...))
		relayed = s.sum(t, relayedBytes, "c1") - before
		return pairCheck(relayed < 1.5*size, relayed)
	})
}

// Something happens to the replica's first copy before the other recipients are replicated.
func TestLinksNeedAnIntactFile(t *testing.T) {
	t.Parallel()
	s := startRelaySite(t, harness.Options{Coordinators: 1, Frontends: 1}, cyrus.Options{NoPush: true, TempDir: onDisk}) // for its link limit
	accidents := map[string]func(t *testing.T, user, path string){
		"changed": func(t *testing.T, _, path string) {
			text := string(must[[]byte](t)(os.ReadFile(path)))
			noError(t, os.WriteFile(path, []byte(strings.Replace(text, "fox", "cat", 1)), 0o600))
		},
		"empty":   func(t *testing.T, _, path string) { noError(t, os.Truncate(path, 0)) },
		"missing": func(t *testing.T, _, path string) { noError(t, os.Remove(path)) },
		"corrupt index": func(t *testing.T, _, path string) {
			noError(t, os.Truncate(filepath.Join(filepath.Dir(path), "cyrus.index"), 20))
		},
		"deleted user": func(t *testing.T, user, _ string) { s.as(t, s.be2, "cyrus", "SYNCAPPLY LOCAL_UNUSER "+user) },
		"link limit":   func(t *testing.T, _, path string) { useUpLinks(t, path, s.rig.Dir) },
	}
	users := s.createReaders(t, "default", 3*len(accidents))
	noError(t, s.be1.Extend(s.imapdConf, ""))
	noError(t, s.be1.Restart())

	for name, accident := range accidents {
		first, second, third := users[0], users[1], users[2]
		users = users[3:]
		t.Run(name, func(t *testing.T) {
			replicate := func(user string) fs.FileInfo {
				must[string](t)(s.be1.Exec("sync_client", "-L", "-m", "user."+user))
				s.wantSameMessage(t, user, 1)
				return must[fs.FileInfo](t)(os.Stat(messagePath(t, s.be2, user, 1)))
			}
			pairAwait(t, "the delivery", func() error { return s.post(mailuser.Message(name, 20_000), first, second, third) })
			replicate(first)
			accident(t, first, messagePath(t, s.be2, first, 1))

			linked := os.SameFile(replicate(second), replicate(third))
			if !linked && name != "link limit" {
				t.Error("the second upload has not been linked")
			}
		})
	}
}

func useUpLinks(t *testing.T, path, dir string) {
	for i := range 1 << 16 {
		err := os.Link(path, filepath.Join(dir, fmt.Sprint(i)))
		if errors.Is(err, syscall.EMLINK) {
			return
		}
		noError(t, err)
	}
	t.Skip("this file system has no low limit; ext4 has")
}

// BenchmarkListMail answers what 1 MB to 50 users costs a replica in the mode prefer. The figures include ten other messages
// a second.
func BenchmarkListMail(b *testing.B) {
	s := modeSite{startRelaySite(b, harness.Options{Coordinators: 1, Frontends: 1}, cyrus.Options{NoPush: true})}
	users := s.createReaders(b, "default", 60)
	s.ctl(b, "backend", "replica", "sync", s.be1.Server, "prefer")
	s.awaitSync(b, s.be1, "protected")

	ctx, stop := context.WithCancel(b.Context())
	var others sync.WaitGroup
	defer others.Wait()
	defer stop()
	others.Go(func() {
		for i, tick := 0, time.Tick(100*time.Millisecond); ctx.Err() == nil; i++ {
			others.Go(func() {
				if err := s.post(mailuser.Message(fmt.Sprint("other", i), 4000), users[i%len(users)]); err != nil {
					b.Error(err)
				}
			})
			<-tick
		}
	})

	var stored, relayed []float64
	for b.Loop() {
		storedBefore, relayedBefore := spoolBytes(b, s.be2), s.sum(b, relayedBytes, "c1")
		noError(b, s.post(mailuser.Message(fmt.Sprint("list", len(stored)), 1_000_000), users[:50]...))
		s.awaitReplicated(b)
		stored = append(stored, (spoolBytes(b, s.be2)-storedBefore)/1e6)
		relayed = append(relayed, (s.sum(b, relayedBytes, "c1")-relayedBefore)/1e6)
	}
	b.Logf("MB stored: %.2f; relayed: %.2f", stored, relayed)
	b.ReportMetric(0, "ns/op")
	b.ReportMetric(median(stored), "MB-stored")
	b.ReportMetric(median(relayed), "MB-relayed")
}
