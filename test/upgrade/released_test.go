package upgrade

import (
	"bytes"
	"context"
	"encoding/json"
	"fmt"
	"io"
	"net/http"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"testing"
	"time"

	"murder/fsm"
	"murder/test/kit/harness"
	"murder/test/kit/ledger"
	"murder/test/kit/mupdateline"
	"murder/test/kit/safety"
	"murder/test/kit/wait"
)

// paced starts writers that leave CPU time to the other tests. TestEveryOrder writes at full speed.
func paced(c *harness.Cluster) *ledger.Ledger {
	l := ledger.Start(writers, c.Addrs("mupdate"), user, pass)
	l.Pace(10 * time.Millisecond)
	return l
}

// from returns a release's programs as the older ones.
func from(t *testing.T, r harness.Release) programs {
	return programs{older: r.Programs(t), newer: harness.Build(t, newer)}
}

// joinAgent adds an agent whose own identity writes for the server b1. number is the last part of its address.
func joinAgent(t *testing.T, r harness.Release, c *harness.Cluster, id, number string) {
	t.Helper()
	host := strings.TrimSuffix(c.Addr("f1", "mupdate"), ":3905")
	host = host[:strings.LastIndexByte(host, '.')+1] + number
	const ownIdentity = "[mupdate.identities.local]\nrole = \"backend\"\nservers = [\"b1\"]\npassword = \"only-here\"\n"
	must(t, c.Join(t.Context(), id, "agent", host, fmt.Sprintf("[mupdate]\nlisten = [%q]\n", host+":3905")+ownIdentity))

	if r.ClusterVersion >= fsm.Version7 { // below that, the upgrade must grant it
		_, err := c.Murderctl(t.Context(), "c1", "node", "backends", id, "b1")
		must(t, err)
	}
}

func wantOwnServer(t *testing.T, p programs, c *harness.Cluster, agent string) {
	t.Helper()
	if got := murderctl(t, p, c, "node", "backends", agent, "-o", "plain"); strings.TrimSpace(string(got)) != "b1" {
		t.Errorf("the agent may write for %q, want the server of its own identity", got)
	}
}

// One rolling upgrade under writes takes the coordinators, a frontend and an agent of the latest release to the newest cluster
// version. The replicas of the mixed cluster are equal at every step. After finalization the release refuses to start.
func TestFromRelease(t *testing.T) {
	t.Parallel()
	r := harness.Latest()
	p := from(t, r)
	c := p.start(t)
	joinAgent(t, r, c, "a1", "99")
	l := paced(c)
	defer l.Stop()
	goOn(t, l, 200)

	for _, id := range []string{"c1", "f1", "c2", "a1", "c3"} {
		must(t, c.Stop(id))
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
	wantOwnServer(t, p, c, "a1")
	if r.ClusterVersion < fsm.MaxVersion {
		c.AwaitEqual(t) // f1 has stored the new cluster version
		mustNotStart(t, c, p, "f1")
	}
	settle(t, c, l)
}

// All nodes of a release stop, one of them permanently, and the others start with today's programs. They serve from cluster
// version 7. The release's murderctl then says of everything what it said before. So do both of a backup.
func TestReleasedData(t *testing.T) {
	t.Parallel()
	for _, r := range harness.Releases {
		t.Run(r.Commit, func(t *testing.T) {
			t.Parallel()
			releasedData(t, r, from(t, r))
		})
	}
}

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

func releasedData(t *testing.T, r harness.Release, p programs) {
	c := p.start(t)
	joinAgent(t, r, c, "a1", "99")
	survivors := slices.Clone(c.Nodes())
	joinAgent(t, r, c, "lost", "98")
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

	tooOld := r.ClusterVersion < fsm.VersionServing
	if tooOld {
		const advice = "stop all nodes"
		wantOutput(t, p, c, advice, "murderctl", "cluster", "upgrade", "--plan")
		wantOutput(t, p, c, advice, "murderd", "config", "check", "--config", c.Env("C1_CONFIG"))
	}

	must(t, c.Kill("lost"))
	for _, id := range survivors {
		must(t, c.Stop(id))
		c.Use(id, p.newer)
	}
	for _, id := range survivors {
		must(t, c.Launch(id))
	}
	if tooOld {
		wantBlocked(t, p, c, survivors)
		murderctl(t, p, c, "node", "remove", "lost", "--yes")
	}
	for _, id := range survivors {
		ctx, cancel := context.WithTimeout(t.Context(), patience)
		must(t, c.AwaitReady(ctx, id))
		cancel()
	}

	if s := status(t, c); s.Version != max(r.ClusterVersion, fsm.VersionServing) {
		t.Errorf("cluster version %d, although auto_finalize is never", s.Version)
	}
	wantOwnServer(t, p, c, "a1")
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

	l = paced(c)
	defer l.Stop()
	goOn(t, l, 20)
}

// wantBlocked checks that no node serves, and that each names the lost one.
func wantBlocked(t *testing.T, p programs, c *harness.Cluster, nodes []string) {
	t.Helper()
	const advice = "start lost with this release"
	for _, id := range nodes {
		wait.Until(t, patience, id+" to name the lost node", func() bool {
			resp, err := http.Get("http://" + c.Addr(id, "http") + "/readyz")
			if err != nil {
				return false
			}
			defer resp.Body.Close()
			body, err := io.ReadAll(resp.Body)
			return err == nil && resp.StatusCode == http.StatusServiceUnavailable && bytes.Contains(body, []byte(advice))
		})
	}

	wantOutput(t, p, c, advice, "murderctl", "backend", "add", "b9")
	for _, addr := range c.Addrs("mupdate") {
		if m, err := mupdateline.Login(addr, user, pass); err == nil {
			m.Close()
			t.Errorf("%s serves MUPDATE", addr)
		}
	}
}

// wantOutput runs one of today's programs on c1, whatever its exit code.
func wantOutput(t *testing.T, p programs, c *harness.Cluster, want, program string, args ...string) {
	t.Helper()
	cmd := exec.CommandContext(t.Context(), filepath.Join(p.newer, program), args...)
	cmd.Env = append(cmd.Environ(), "MURDER_ADMIN="+c.Env("C1_ADMIN"))
	if out, err := cmd.CombinedOutput(); !strings.Contains(string(out), want) {
		t.Errorf("%s %v: want %q, got %s (%v)", program, args, want, out, err)
	}
}

// Until the new cluster version is final, the latest release opens what today's programs have written: its snapshots, the log
// behind them, and a backup.
func TestBackToRelease(t *testing.T) {
	t.Parallel()
	p := from(t, harness.Latest())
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
