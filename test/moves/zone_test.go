//go:build cyrus

package moves

import (
	"encoding/json"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"murder/cluster/pairs/pairstatus"
	"murder/test/cyrus"
	"murder/test/kit/harness"
)

// zoneSite has the pairs be1/be2 and be3/be4, and the single backend be5. The odd ones are in north, the others in south.
type zoneSite struct {
	autoSite
	be3, be4, be5 *cyrus.Node
	sent          []string
}

func startZoneSite(t *testing.T) *zoneSite {
	args := []string{"--set", "cluster.timing=wan", "--set", "move.settle=1h"}
	s := &zoneSite{autoSite: startAutoSite(t, harness.Options{Coordinators: 3, Frontends: 2, Args: args},
		cyrus.Options{Backends: 5, Users: []string{"jane", "kim", "lee"}})}
	s.be3, s.be4, s.be5 = s.rig.Node("be3"), s.rig.Node("be4"), s.rig.Node("be5")
	s.declareAsync(t, s.be3.Server, s.be4.Server)
	for _, n := range []*cyrus.Node{s.be4, s.be3} {
		noError(t, n.Extend(s.imapdConf, s.cyrusConf))
		noError(t, n.Restart())
	}

	s.refused(t, "no backend has a zone", "backend", "fail-over", "--zone", "north")
	for i, n := range []*cyrus.Node{s.be1, s.be2, s.be3, s.be4, s.be5} {
		s.ctl(t, "backend", "set", n.Server, "--zone", []string{"north", "south"}[i%2])
	}
	s.as(t, s.be1, "cyrus", "CREATE user.jane")
	s.as(t, s.be3, "cyrus", "CREATE user.kim")
	return s
}

// run runs a backend command that must succeed or fail, and returns what it has printed.
func (s *zoneSite) run(t *testing.T, succeeds bool, line string) string {
	t.Helper()
	began := time.Now()
	out, err := s.Murderctl(t.Context(), s.at, strings.Fields("backend "+line)...)
	text := string(out)
	if err != nil {
		text += err.Error()
	}

	t.Logf("%s (%.1f s)\n%s", line, time.Since(began).Seconds(), text)
	if (err == nil) != succeeds {
		t.Fatalf("want success: %v", succeeds)
	}
	return text
}

// wantActive checks where the users are, and that they have all their mail and get more.
func (s *zoneSite) wantActive(t *testing.T, jane, kim *cyrus.Node) {
	t.Helper()
	id := fmt.Sprint("zone.", len(s.sent))
	s.sent = append(s.sent, id)
	for user, n := range map[string]*cyrus.Node{"jane": jane, "kim": kim} {
		wantText(t, s.ctl(t, "mailbox", "list", "--server", n.Server, "--consistent", "-o", "plain"), "user."+user)
		s.awaitDelivery(t, user, id)
		s.wantCopies(t, n, user, "INBOX", 1, s.sent...)
	}
}

func (s *zoneSite) awaitReplicas(t *testing.T, backends ...*cyrus.Node) {
	t.Helper()
	now := time.Now()
	for _, n := range backends {
		s.status(t, n, "its replica has everything", func(st pairstatus.Status) bool { return st.Lag != nil && st.Lag.Reached.After(now) })
	}
}

func TestZone(t *testing.T) {
	t.Parallel()
	s := startZoneSite(t)
	s.wantActive(t, s.be1, s.be3)
	s.awaitReplicas(t, s.be1, s.be3)

	s.maintain(t)
	s.loseAndReturn(t)
	s.wantNoConflicts(t)
}

func (s *zoneSite) maintain(t *testing.T) {
	wantText(t, s.run(t, false, "switch-over --zone west --yes"), "are north, south")
	wantText(t, s.run(t, false, "fail-over --zone north --is-off --yes"), "so it is not off")
	healthy := s.run(t, false, "fail-over --zone north --yes")
	wantText(t, healthy, "BLOCKED: be1.rig.test still responds")
	wantText(t, healthy, "Other zones with backends: south")
	wantText(t, s.run(t, false, "switch-over --zone NORTH"), "be3.rig.test: switches over to be4.rig.test")

	_, err := s.transport("jane") // so that a switchover waits for the MTA
	noError(t, err)
	s.run(t, true, "switch-over --zone north --yes --detach")
	wantText(t, s.run(t, true, "switch-over --zone north --cancel"), "be3.rig.test has not swapped the servers")
	s.wantActive(t, s.be1, s.be3)

	for range 2 {
		s.run(t, true, "switch-over --zone north --now --yes")
		s.wantActive(t, s.be2, s.be4)
	}
	for _, zone := range []string{"north", "north", "south"} { // only the first has anything to do
		s.run(t, true, "return --now --yes --zone "+zone)
		s.wantActive(t, s.be1, s.be3)
	}
}

func (s *zoneSite) loseAndReturn(t *testing.T) {
	s.as(t, s.be5, "cyrus", "CREATE user.lee")
	s.awaitReplicas(t, s.be1, s.be3)
	var deferring []string
	if cyrus.AtLeast(t, 3, 4) { // 3.2 has no synchronous replication
		s.run(t, true, "replica sync be1.rig.test require")
		deferring = []string{s.be2.Server}
	}

	leader, err := s.Leader(t.Context())
	noError(t, err)
	s.at = slices.DeleteFunc(s.Coordinators(), func(id string) bool { return id == leader })[0]
	nodes, backends := []string{leader, "f2"}, []*cyrus.Node{s.be1, s.be3, s.be5}
	for _, n := range backends {
		n.Kill()
	}
	for _, id := range nodes {
		noError(t, s.Pause(id)) // like a dead host, it refuses nothing
	}

	const relax = "replica sync be2.rig.test prefer"
	plan := s.run(t, false, "fail-over --zone north --is-off")
	wantText(t, plan, "be5.rig.test: BLOCKED: it has no replica")
	if deferring != nil {
		wantText(t, plan, "\n  murderctl backend "+relax)
	}

	// The power switches are gone too, so the first attempt hangs.
	noError(t, os.WriteFile(filepath.Join(s.dir, "fence"), []byte("#!/bin/sh\nexec sleep 600\n"), 0o700))
	s.run(t, false, "fail-over --zone north --yes --detach")
	s.status(t, s.be1, "be1 is fenced", func(st pairstatus.Status) bool { return st.State == pairstatus.StateFenced })
	wantText(t, s.run(t, false, "fail-over --zone north --is-off --yes"), "not complete for be5.rig.test:")
	s.wantRepeatChangesNothing(t, deferring)
	if deferring != nil {
		s.run(t, true, relax)
	}
	s.wantActive(t, s.be2, s.be4)

	for _, id := range nodes {
		noError(t, s.Resume(id))
	}
	s.run(t, true, "return --zone north --rejoin --yes --detach")
	for _, n := range []*cyrus.Node{s.be1, s.be3} {
		s.status(t, n, "it may start", func(st pairstatus.Status) bool { return st.State == pairstatus.StateReturned })
	}
	for _, n := range backends {
		noError(t, n.Start())
	}
	s.awaitReplicas(t, s.be2, s.be4)
	wantText(t, s.run(t, true, "return --zone north --rejoin --yes"), "murderctl backend switch-over be4.rig.test")
	s.wantCopies(t, s.be1, "jane", "INBOX", 1, s.sent...)
	s.wantActive(t, s.be2, s.be4)
}

func (s *zoneSite) wantRepeatChangesNothing(t *testing.T, deferring []string) {
	var report struct {
		Applied   bool
		Servers   []struct{ Note, Blocked string }
		DeferMail []string `json:"defer_mail"`
	}
	noError(t, json.NewDecoder(strings.NewReader(s.run(t, false, "fail-over --zone north --is-off --yes -o json"))).Decode(&report))
	if report.Applied || len(report.Servers) != 3 || report.Servers[0].Note == "" || report.Servers[2].Blocked == "" ||
		!slices.Equal(report.DeferMail, deferring) {
		t.Errorf("%+v", report)
	}
}
