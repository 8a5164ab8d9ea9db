package upgrade

import (
	"encoding/json"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"murder/cluster/pairs/switchover"
	"murder/fsm"
	"murder/test/cyrus"
	"murder/test/kit/harness"
	"murder/test/kit/loopback"
	"murder/test/kit/safety"
)

// From cluster version 5 on, a fixture also has user locks, an audit log and a finished switchover. These files hold what the
// release reported about them.
const (
	locksFile      = "locks.json"
	auditFile      = "audit.json"
	switchoverFile = "switchover.json"

	listLocks = "user locks -o json"
	listAudit = "events --kind admin --limit 1000 -o json"
)

// ctl runs the murderctl of the cluster's own release.
func ctl(t *testing.T, c *harness.Cluster, command string, more ...string) []byte {
	t.Helper()
	out, err := c.Murderctl(t.Context(), "c1", append(strings.Fields(command), more...)...)
	must(t, err)
	return out
}

func decodeFile[T any](t *testing.T, dir, name string) (value T) {
	t.Helper()
	data, err := os.ReadFile(filepath.Join(dir, name))
	must(t, err)
	must(t, json.Unmarshal(data, &value))
	return value
}

// checkRestoredState compares the locks and the audit log of a cluster with those of the fixture whose backup it has restored.
func checkRestoredState(t *testing.T, c *harness.Cluster, dir string) {
	t.Helper()
	covers(t, listLocks, ctl(t, c, listLocks), decodeFile[json.RawMessage](t, dir, locksFile))

	var got auditLog
	must(t, json.Unmarshal(ctl(t, c, listAudit), &got))
	for _, want := range decodeFile[auditLog](t, dir, auditFile).Events {
		if !slices.ContainsFunc(got.Events, func(event any) bool { return includes(event, want) }) {
			t.Errorf(safety.Violation+"the restored audit log lacks %v", want)
		}
	}
}

type auditLog struct{ Events []any }

// checkStoredState looks into a snapshot or a backup, because a restore leaves out jobs. ReadSnapshot verifies the rows against
// the release's digest.
func checkStoredState(t *testing.T, dir, name string) {
	t.Helper()
	v := readState(t, filepath.Join(dir, name))

	for user, want := range map[string]bool{"u1": true, "u2": false, "u3": true} {
		if _, locked := v.UserLock(user); locked != want {
			t.Errorf(safety.Violation+"%s: %s is locked: %v, want %v", name, user, locked, want)
		}
	}
	records, listed := len(slices.Collect(v.AuditLog)), len(decodeFile[auditLog](t, dir, auditFile).Events)
	if listed == 0 || records < listed {
		t.Errorf(safety.Violation+"%s: %d audit records, the release listed %d", name, records, listed)
	}

	want := decodeFile[[]switchover.Status](t, dir, switchoverFile)[0]
	item, _ := v.JobItem(fsm.ItemID{Job: want.Job})
	swap, _ := item.Switchover()
	got := switchover.Status{Job: item.ID.Job, Backend: string(swap.From), Replica: string(swap.To), Step: item.Step, Worker: item.Worker,
		Mailboxes: int(item.Size), Compared: int(item.Progress), Finished: item.State == fsm.ItemDone, Error: item.Error}
	must(t, json.Unmarshal([]byte(item.Data), &got.Outcome))
	if got != want || !got.Finished || !got.Switched {
		t.Errorf("%s: the switchover is %+v, the release had %+v", name, got, want)
	}
	inbox, _ := v.Get("user.u1")
	if inbox.Location.Server() != swap.To || v.Active(swap.From) != swap.To || v.OffLimits(swap.To) {
		t.Errorf(safety.Violation+"%s: %s does not serve the users of %s; user.u1 is at %q", name, swap.To, swap.From, inbox.Location)
	}
}

// startSwitchedOver returns a cluster in which a real Cyrus backend has been swapped with its replica. A third one has
// no replica, and an agent.
func startSwitchedOver(t *testing.T, h harness.Options) (_ *harness.Cluster, active, lone *cyrus.Node) {
	t.Helper()
	cyrus.Require(t)
	net, err := loopback.Claim()
	must(t, err)
	t.Cleanup(func() { net.Release() })
	o := cyrus.Options{Net: net, Backends: 3, Users: []string{"u1", "u2", "u3", changedUser, removedUser, offlineUser}, NoPush: true,
		LoginOf: map[string]string{"be1": "be1", "be2": "be2", "be3": "be3"}}
	args, err := cyrus.ClusterArgs(o)
	must(t, err)
	for name := range o.LoginOf {
		order, err := cyrus.OrderArgs(name)
		must(t, err)
		args = slices.Concat(args, order, []string{"--mupdate-backend", fmt.Sprintf("%s:%s=%[1]s.rig.test", name, pass)})
	}
	args = append(args, "--set", "backends.default.host="+net.Host(253)) // keeps invented servers out of the DNS
	h.Net, h.Args = net, append(args, h.Args...)
	c := harness.Start(t, h)

	o.Mupdate, o.Users = c.Addr("f1", "mupdate"), []string{}
	rig, err := cyrus.New(o)
	must(t, err)
	t.Cleanup(func() { rig.Close() })
	backend, replica, lone := rig.Node("be1"), rig.Node("be2"), rig.Node("be3")
	must(t, lone.RunSyncWatch(c, loneAgent))
	must(t, c.Join(t.Context(), loneAgent, "agent", lone.Host, fmt.Sprintf("[mupdate]\nlisten = [%q]\n", lone.Addr(3906))))
	ctl(t, c, "node backends", loneAgent, loneServer)

	_, printed, _ := strings.Cut(string(ctl(t, c, "backend replica set", backend.Server, "--on", replica.Server)), "# imapd.conf\n")
	imapdConf, cyrusConf, _ := strings.Cut(printed[:strings.LastIndex(printed, "}")+2], "# cyrus.conf\n")
	must(t, backend.Extend(imapdConf, cyrusConf))
	must(t, replica.Extend(imapdConf, cyrusConf))
	must(t, rig.StartAll())

	runIMAP(t, backend, user, "CREATE user.u1", "CREATE user.u1.Sent", "CREATE user.u2", "CREATE user.u3")

	for end := time.Now().Add(patience); ; time.Sleep(time.Second) { // refused until the replica has caught up
		_, err := c.Murderctl(t.Context(), "c1", "backend", "switch-over", backend.Server, "--yes", "--now")
		if err == nil {
			return c, replica, lone
		}
		if time.Now().After(end) {
			t.Fatal(err)
		}
	}
}

// recordState locks users, and saves the release's reports in dir.
func recordState(t *testing.T, c *harness.Cluster, dir string) {
	t.Helper()
	ctl(t, c, "user lock u1 --reason", "phished")
	ctl(t, c, "user lock u2 --reason", "a mistake")
	ctl(t, c, "user lock u3 --reason", `Kündigung, "ticket 7"`)
	ctl(t, c, "user unlock u2")
	c.AwaitEqual(t)

	client, err := c.Admin("c1")
	must(t, err)
	defer client.Close()
	switchovers, err := switchover.List.Undecoded().Do(t.Context(), client)
	must(t, err)
	for name, data := range map[string][]byte{switchoverFile: switchovers, locksFile: ctl(t, c, listLocks), auditFile: ctl(t, c, listAudit)} {
		must(t, os.WriteFile(filepath.Join(dir, name), data, 0o644))
	}
}
