//go:build cyrus

package moves

import (
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"

	"murder/test/cyrus"
	"murder/test/kit/harness"
)

// be1 and its replica be2 have agents, and be3 has none.
func TestWarningsComeBeforeTheLimits(t *testing.T) {
	t.Parallel()
	spool, meta, replicaSpool, thirdSpool := smallDisk(t, "20m"), smallDisk(t, "20m,nr_inodes=200"), smallDisk(t, "8m"), smallDisk(t, "20m")
	partitions := func(dir string, more ...string) []string {
		return append(more, "partition-default: "+dir, "partition-second: "+dir)
	}
	s := startRelaySite(t, harness.Options{Coordinators: 3, Frontends: 2}, cyrus.Options{Backends: 3, Users: []string{"jane"}, Conf: map[string][]string{
		"be1": partitions(spool, "metapartition-second: "+meta), "be2": partitions(replicaSpool), "be3": partitions(thirdSpool)}})
	be3 := s.rig.Node("be3")
	s.as(t, s.be1, "cyrus", "CREATE user.jane")
	s.as(t, be3, "cyrus", "CREATE user.a", "CREATE user.b", "CREATE user.c", "CREATE user.d") // so that new users go to be1
	addDataAgent(t, s.Cluster, s.be1)()
	addDataAgent(t, s.Cluster, s.be2)()

	await := func(command string, texts ...string) {
		t.Helper()
		t.Logf("%s\n%s", command, s.AwaitOutput(t, s.at, command, texts...))
	}
	fill := func(dir string, kib int) {
		noError(t, os.WriteFile(filepath.Join(dir, "filler"), make([]byte, kib<<10), 0o600))
	}
	s.AwaitOutput(t, s.at, "backend status", "be1.rig.test: partition-default, partition-second ("+spool, "be2.rig.test: partition-default")
	if out, _ := s.Murderctl(t.Context(), s.at, "doctor"); strings.Contains(string(out), "capacity") {
		t.Errorf("a warning about empty disks:\n%s", out)
	}
	await("mailbox create first", s.be1.Server)

	// The disks fill up.
	fill(spool, 18700)
	for i := range 185 {
		noError(t, os.WriteFile(filepath.Join(meta, fmt.Sprint(i)), nil, 0o600))
	}
	await("doctor", s.be1.Server+": partition-default", spool+"): 91 % used", "not known yet", "murderctl backend rebalance", "93 % of the inodes", "its partitions hold 8.4 MB")
	await("doctor -o nagios", "MURDER WARNING", "capacity "+s.be1.Server)
	await("mailbox create second", be3.Server)
	await("backend rebalance -o json", s.be1.Server+" receives no users")
	s.deliver(t, "jane", "before the limit", 250)
	out, err := exec.Command("df", "-h", spool).Output()
	noError(t, err)
	t.Logf("%s", out)

	// A new leader takes over.
	old := must[string](t)(s.Leader(t.Context()))
	noError(t, s.Kill(old))
	noError(t, s.AwaitOtherLeader(t.Context(), old))
	s.at = must[string](t)(s.Leader(t.Context()))
	await("mailbox create third", be3.Server)
	await("doctor", spool+"): 91 % used")
	metrics := must[map[string]float64](t)(s.Metrics(t.Context(), s.at))
	for name, want := range map[string]float64{
		`murder_backend_partition_size_bytes{backend="be1.rig.test",partition="partition-default"}`:     20 << 20,
		`murder_backend_partition_free_inodes{backend="be1.rig.test",partition="metapartition-second"}`: 14,
		`murder_backend_replica_too_small{backend="be2.rig.test"}`:                                      1,
		`murder_backend_process_limit{backend="be1.rig.test",service="imap"}`:                           1000,
	} {
		if metrics[name] != want {
			t.Errorf("%s is %v, want %v", name, metrics[name], want)
		}
	}

	// Without an agent, Cyrus reports the space.
	fill(spool, 0)
	fill(thirdSpool, 20000)
	s.ctl(t, "backend", "status", "--ping")
	await("doctor -o nagios", "MURDER CRITICAL", "capacity "+be3.Server)
	await("doctor", "all partitions: 9", "without an agent")
	await("mailbox create fourth", s.be1.Server)

	// Sessions at both frontends count against maxchild, also against the replica's.
	editServices(t, s.be1, `(?m)^(\s*imap .*maxchild=)1000`, "${1}25")
	editServices(t, s.be2, `(?m)^(\s*imap .*maxchild=)1000`, "${1}15")
	for i := range 20 {
		c := must[lineSession](t)(dialLines(s.Addr(fmt.Sprint("f", 1+i%2), "imap")))
		defer c.Close()
		noError(t, c.PrintfLine("a LOGIN jane labpass\r\nb SELECT INBOX"))
		for line := ""; !strings.HasPrefix(line, "b OK"); {
			line = must[string](t)(c.ReadLine())
		}
	}
	await("doctor", "imap connections, and its maxchild is 25", "imap connections, and its maxchild is 15", "backend join --maxchild auto")
}
