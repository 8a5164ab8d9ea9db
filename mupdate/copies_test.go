package mupdate

import (
	"strings"
	"testing"

	"murder/internal/mbox"
)

// withReplica is a directory in which one server is a replica.
type withReplica struct {
	*memory
	replica mbox.Server
}

func (d withReplica) View() mbox.View { return replicaView{d.memory.View().(*memoryView), d.replica} }

type replicaView struct {
	*memoryView
	replica mbox.Server
}

func (v replicaView) ExpectedCopy(_ mbox.Name, server mbox.Server) bool { return server == v.replica }
func (replicaView) LockedOut(mbox.Server) bool                          { return false }

func TestReplicasPushNeedsNoQuorumPerMailbox(t *testing.T) {
	active := mbox.Entry{Name: "user.u", Location: "a.example!p", State: mbox.Active}
	missing, moving := active, active
	missing.Missing, moving.Transfer, moving.State = true, true, mbox.Reserved

	for name, c := range map[string]struct {
		replica mbox.Server
		record  mbox.Entry
		quorums int // both barriers and writes
	}{
		"a copy":                    {"b.example", active, 0},
		"no replica":                {"c.example", active, 1},
		"the holder has lost it":    {"b.example", missing, 1},
		"the mailbox is being sent": {"b.example", moving, 1},
	} {
		t.Run(name, func(t *testing.T) {
			dir := newMemory()
			dir.have(c.record)
			d := loggedIn(t, startServer(t, testConfig(t, withReplica{dir, c.replica})), "be-b")
			exchange := func(command, want string) {
				t.Helper()
				if err := d.send("X " + command + "\r\n"); err != nil {
					t.Fatal(err)
				}
				if got, err := d.line(); err != nil || !strings.HasPrefix(got, "X "+want) {
					t.Fatalf("%s: got %q, %v; want %s", command, got, err, want)
				}
			}

			exchange(`LIST "b.example!"`, "OK")
			before := dir.asked()
			exchange(`FIND "user.u"`, "NO")
			exchange(`ACTIVATE "user.u" "b.example!p" ""`, []string{"OK", ""}[c.quorums])

			dir.mu.Lock()
			defer dir.mu.Unlock()
			if barriers, writes := dir.barriers-before, len(dir.batches); barriers != c.quorums || writes != c.quorums {
				t.Errorf("%d barriers and %d writes, want %d of each", barriers, writes, c.quorums)
			}
		})
	}
}
