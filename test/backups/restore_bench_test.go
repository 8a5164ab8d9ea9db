//go:build cyrus

package backups

import (
	"fmt"
	"os/exec"
	"path/filepath"
	"slices"
	"testing"

	"murder/cluster/admin"
	"murder/test/cyrus"
	"murder/test/kit/harness"
	"murder/test/kit/imapline"
)

// timeCommand runs murderctl without the harness's time limit.
func (s *benchSite) timeCommand(b *testing.B, args ...string) (seconds float64, out string) {
	program := filepath.Join(must[string](b)(harness.Binaries()), "murderctl")
	cmd := exec.CommandContext(b.Context(), program, append([]string{"--addr", s.Env("C1_ADMIN")}, args...)...)
	seconds = timed(func() {
		text, err := cmd.CombinedOutput()
		if out = string(text); err != nil {
			b.Fatalf("%v: %v\n%s", args, err, out)
		}
	})
	return seconds, out
}

// BenchmarkRestore drains a backend with the mail of BenchmarkBackup to an empty one. It then loses that one, and restores it to
// another empty one. It reports the median of the restore's time divided by the drain's.
func BenchmarkRestore(b *testing.B) {
	var ratios []float64
	for b.Loop() {
		s := &benchSite{composer: newComposer(), site: startSite(b, siteOptions{Settings: []string{"move.rate=0"}, Cyrus: cyrus.Options{Backends: 3}})}
		for i := range benchUsers {
			s.as(b, s.be1, s.rig.Admin(), fmt.Sprint("CREATE user.b", i))
		}
		s.eachUser(b, func(c *imapline.Conn) error { return s.composer.create(c, *benchMessages/benchUsers) })
		s.backUp(b)

		drain, _ := s.timeCommand(b, "backend", "drain", s.be1.Server, "--to", s.be2.Server, "--now", "--yes")
		s.be1.Kill()
		s.be2.Kill()

		restore, out := s.timeCommand(b, "backup", "mail", "restore", "--backend", "be2", "--to", "be3", "--yes")
		wantText(b, out, fmt.Sprintf("restored %d accounts with %s", benchUsers, admin.Count(*benchMessages, "message")))
		b.Logf("restore: %.1f s, drain: %.1f s", restore, drain)
		ratios = append(ratios, restore/drain)
	}

	slices.Sort(ratios)
	b.ReportMetric(ratios[len(ratios)/2], "restore/drain")
}
