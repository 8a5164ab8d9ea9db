package upgrade

import (
	"bytes"
	"context"
	"encoding/json"
	"fmt"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"testing"
	"time"

	"murder/fsm"
	"murder/test/kit/harness"
	"murder/test/kit/ledger"
	"murder/test/kit/safety"
)

// paced starts writers that leave CPU time to the other tests. TestEveryOrder writes at full speed.
func paced(c *harness.Cluster) *ledger.Ledger {
	l := ledger.Start(writers, c.Addrs("mupdate"), user, pass)
	l.Pace(10 * time.Millisecond)
	return l
}

// eachRelease runs a test with the programs of each release as the older ones.
func eachRelease(t *testing.T, test func(*testing.T, harness.Release, programs)) {
	t.Parallel()
	for _, r := range harness.Releases {
		t.Run(r.Commit, func(t *testing.T) {
			t.Parallel()
			test(t, r, programs{older: r.Programs(t), newer: harness.Build(t, newer)})
		})
	}
}

// One rolling upgrade under writes takes the coordinators, a frontend and an agent of a release to the newest cluster
// version. The replicas of the mixed cluster are equal at every step. After finalization the release refuses to start.
func TestFromRelease(t *testing.T) { eachRelease(t, fromRelease) }

func fromRelease(t *testing.T, r harness.Release, p programs) {
	c := p.start(t)
	ctx, cancel := context.WithTimeout(t.Context(), 2*patience)
	defer cancel()
	host := strings.TrimSuffix(c.Addr("f1", "mupdate"), ":3905")
	host = host[:strings.LastIndexByte(host, '.')+1] + "99"
	const ownIdentity = "[mupdate.identities.local]\nrole = \"backend\"\nservers = [\"b1\"]\npassword = \"only-here\"\n"
	if err := c.Join(ctx, "a1", "agent", host, fmt.Sprintf("[mupdate]\nlisten = [%q]\n", host+":3905")+ownIdentity); err != nil {
		t.Fatal(err)
	}
	l := paced(c)
	defer l.Stop()
	goOn(t, l, 200)

	// Up to 0.3.0, a node can refuse the write that it cancels when it stops.
	atStops := 0
	for _, id := range []string{"c1", "f1", "c2", "a1", "c3"} {
		before, _, _ := l.Refused()
		if err := c.Stop(id); err != nil {
			t.Fatal(err)
		}
		after, _, _ := l.Refused()
		atStops += after - before
		c.Use(id, p.newer)
		if err := c.Start(id); err != nil {
			t.Fatal(err)
		}
		await(t, c, id, newer)
		goOn(t, l, 40)
		c.AwaitEqual(t)
		if s := status(t, c); s.Version != r.ClusterVersion {
			t.Fatalf("cluster version %d before finalization, want %d", s.Version, r.ClusterVersion)
		}
	}

	murderctl(t, p, c, "cluster", "finalize", "--yes")
	goOn(t, l, 40)
	if s := status(t, c); s.Version != fsm.MaxVersion {
		t.Fatalf("cluster version %d after finalization, want %d", s.Version, fsm.MaxVersion)
	}
	if got := murderctl(t, p, c, "node", "backends", "a1", "-o", "plain"); strings.TrimSpace(string(got)) != "b1" {
		t.Errorf("the agent may write for %q, want the server of its own identity", got)
	}
	if r.ClusterVersion < fsm.MaxVersion {
		c.AwaitEqual(t) // f1 has stored the new cluster version
		mustNotStart(t, c, p, "f1")
	}
	settle(t, c, l, atStops)
}

// All nodes end with the release and start with today's programs. The release's murderctl then says of everything what it
// said before. So do both of a backup.
func TestReleasedData(t *testing.T) { eachRelease(t, releasedData) }

// age matches the one field that grows while the nodes restart.
var age = regexp.MustCompile(`"age_seconds": \d+`)

// sortRows orders a JSON array by the text of its rows, which begin with their names.
func sortRows(t *testing.T, array []byte) []byte {
	t.Helper()
	var rows []json.RawMessage
	if err := json.Unmarshal(array, &rows); err != nil {
		t.Fatal(err)
	}
	slices.SortFunc(rows, func(a, b json.RawMessage) int { return bytes.Compare(a, b) })
	return fmt.Appendf(nil, "%s", rows)
}

func releasedData(t *testing.T, _ harness.Release, p programs) {
	c := p.start(t)
	l := paced(c)
	goOn(t, l, 300)
	l.Stop()
	c.AwaitEqual(t)
	backup := filepath.Join(t.TempDir(), "map")
	said := func(args ...string) string {
		t.Helper()
		out, err := c.Murderctl(t.Context(), "c1", append(args, "-o", "json")...)
		if err != nil {
			t.Fatal(err)
		}
		if slices.Contains(args, "reservations") { // they are sorted by whole seconds of age, which can tie and then differ again
			out = sortRows(t, out)
		}
		return age.ReplaceAllString(string(out), `"age_seconds": 0`)
	}
	said("backup", "save", backup)
	questions := [][]string{{"mailbox", "list"}, {"mailbox", "reservations"}, {"mailbox", "conflicts"}, {"cluster", "token", "list"}, {"backup", "verify", backup}}
	var before []string
	for _, q := range questions {
		before = append(before, said(q...))
	}

	changeAll(t, c, p.newer)
	for i, q := range questions {
		if after := said(q...); after != before[i] {
			t.Errorf("%s%v: the release said %.2000s, now it is %.2000s", safety.If(q[1] == "list"), q, before[i], after)
		}
	}
	if after := string(murderctl(t, p, c, "backup", "verify", backup, "-o", "json")); after != before[len(before)-1] {
		t.Errorf("of a backup the release says %s, and today's program %s", before[len(before)-1], after)
	}
	for _, addr := range c.Addrs("mupdate") {
		if err := l.Check(t.Context(), addr); err != nil {
			t.Error(err)
		}
	}
}

// Until the new cluster version is final, the release opens what today's programs have written: its snapshots, the log
// behind them, and a backup.
func TestBackToRelease(t *testing.T) { eachRelease(t, backToRelease) }

func backToRelease(t *testing.T, _ harness.Release, p programs) {
	c := p.start(t)
	l := paced(c)
	defer l.Stop()
	goOn(t, l, 100)
	changeAll(t, c, p.newer)
	forget(t, c, l) // so that the map is in a snapshot of today's
	backup := filepath.Join(t.TempDir(), "map")
	murderctl(t, p, c, "backup", "save", backup)

	changeAll(t, c, p.older)
	goOn(t, l, 100)
	if out, err := c.Murderctl(t.Context(), "c1", "backup", "verify", backup); err != nil {
		t.Errorf("the release does not read a backup of today's: %v: %s", err, out)
	}
	l.Stop()
	for _, addr := range c.Addrs("mupdate") {
		if err := l.Check(t.Context(), addr); err != nil {
			t.Error(err)
		}
	}
	c.AwaitEqual(t)
}

// The authority of a cluster of the first release has ended: its coordinators refuse each other as soon as they are started again.
// With today's programs they find each other, nothing is lost, and the cluster gets a new authority.
func TestReleaseWhoseAuthorityHasEnded(t *testing.T) {
	t.Parallel()
	clock := filepath.Join(t.TempDir(), "skew")
	p := programs{older: harness.Releases[0].Programs(t), newer: harness.Build(t, newer, "skew"), env: []string{"MURDER_SKEW=" + clock}}
	c := p.start(t)
	l := paced(c)
	goOn(t, l, 100)
	l.Stop()
	c.AwaitEqual(t)
	if err := os.WriteFile(clock, []byte("96360h"), 0o600); err != nil { // eleven years
		t.Fatal(err)
	}
	for _, id := range c.Coordinators() {
		if err := c.Kill(id); err != nil {
			t.Fatal(err)
		}
	}
	for _, id := range c.Coordinators() {
		if err := c.Launch(id); err != nil {
			t.Fatal(err)
		}
	}
	for end := time.Now().Add(patience); ; time.Sleep(20 * time.Millisecond) {
		s, err := c.Status(t.Context(), "c1")
		if err == nil && s.Leader == "" && strings.Count(s.Problem, "certificate") >= 2 {
			break
		}
		if time.Now().After(end) {
			t.Fatalf("the release does not mind: %+v %v", s, err)
		}
	}

	changeAll(t, c, p.newer)
	murderctl(t, p, c, "cluster", "rotate-keys", "--yes", "--timeout", patience.String())
	if s := status(t, c); s.Keys == nil || s.Keys.Step != "" || s.Keys.Expires.Before(time.Now().Add(15*365*24*time.Hour)) {
		t.Errorf("the cluster's keys: %+v", s.Keys)
	}
	for _, addr := range c.Addrs("mupdate") {
		if err := l.Check(t.Context(), addr); err != nil {
			t.Error(err)
		}
	}
	c.AwaitEqual(t)
}
