//go:build cyrus

package backups

import (
	"context"
	"flag"
	"fmt"
	"io/fs"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"sync"
	"sync/atomic"
	"syscall"
	"testing"
	"time"

	"murder/internal/config"
	"murder/test/cyrus"
	"murder/test/kit/imapline"
	"murder/test/kit/lmtpline"
	"murder/test/kit/mailuser"
)

var (
	benchMessages   = flag.Int("backup.messages", 10_000, "messages of the site in BenchmarkBackup")
	benchDeliveries = flag.Bool("backup.deliveries", true, "also measure deliveries during first runs, which takes longest")
	benchProcPath   = flag.String("backup.procpath", "", "Cyrus's proc_path in BenchmarkBackup, instead of a directory next to the spool")
)

// benchSite is a site with mail, and a repository of restic for its spool.
type benchSite struct {
	*site
	composer  *composer
	resticDir string
}

func (s *benchSite) eachUser(b *testing.B, do func(*imapline.Conn) error) {
	for i := range benchUsers {
		c := must[*imapline.Conn](b)(mailuser.User{Name: fmt.Sprint("b", i)}.Login(s.be1.Addr(cyrus.IMAPPort)))
		c.Patience = patience
		noError(b, do(c))
		c.Close()
	}
}

// timed first flushes the disk, so that neither program waits for the other's writes.
func timed(do func()) float64 {
	syscall.Sync()
	began := time.Now()
	do()
	return time.Since(began).Seconds()
}

func (s *benchSite) restic(b *testing.B, args ...string) float64 {
	cmd := exec.CommandContext(b.Context(), "restic", args...)
	cmd.Env = append(os.Environ(), "RESTIC_PASSWORD=bench", "RESTIC_REPOSITORY="+s.resticDir+"/repository", "RESTIC_CACHE_DIR="+s.resticDir+"/cache")
	return timed(func() {
		if out, err := cmd.CombinedOutput(); err != nil {
			b.Fatalf("restic: %v\n%s", err, out)
		}
	})
}

func (s *benchSite) emptyRepository(b *testing.B) {
	for _, name := range []string{"runs", "accounts", "large"} {
		noError(b, os.RemoveAll(filepath.Join(s.repository, name)))
	}
}

func bytesIn(b *testing.B, dir string) (size float64) {
	noError(b, filepath.Walk(dir, func(_ string, info fs.FileInfo, err error) error {
		if err == nil && !info.IsDir() {
			size += float64(info.Size())
		}
		return err
	}))
	return size
}

// deliveries returns how many messages a second four clients deliver while something runs. None may be deferred.
func (s *benchSite) deliveries(b *testing.B, during func()) float64 {
	ctx, stop := context.WithCancel(b.Context())
	var count atomic.Int64
	var clients sync.WaitGroup
	for client := range 4 {
		c := must[*lmtpline.Conn](b)(lmtpline.Dial(s.Addr("f1", "lmtp")))
		clients.Go(func() {
			defer c.Close()
			for i := client; ctx.Err() == nil; i += 4 {
				replies, err := c.Deliver(mailuser.Message(fmt.Sprint(time.Now().UnixNano(), "-", i), 4000), fmt.Sprint("b", i%benchUsers))
				if err != nil || replies[0].Code != 250 {
					b.Errorf("a delivery: %v, %v", replies, err)
					return
				}
				count.Add(1)
			}
		})
	}

	began := time.Now()
	during()
	rate := float64(count.Load()) / time.Since(began).Seconds()
	stop()
	clients.Wait()
	return rate
}

// BenchmarkBackup compares murderctl backup mail run with restic on the spool, and reports the medians of ours divided by restic's.
// From restic's time, it subtracts that of a backup of an empty directory.
func BenchmarkBackup(b *testing.B) {
	cyrus.Require(b, "restic")
	var options siteOptions
	if *benchProcPath != "" {
		options.Cyrus.Conf = map[string][]string{"be1": {"proc_path: " + *benchProcPath}}
	}
	s := &benchSite{site: startSite(b, options), composer: newComposer(), resticDir: b.TempDir()}
	s.ToolTimeout = time.Hour
	for i := range benchUsers {
		s.as(b, s.be1, s.rig.Admin(), fmt.Sprint("CREATE user.b", i))
	}
	perUser, spool, empty := *benchMessages/benchUsers, filepath.Join(s.be1.Dir(), "spool"), b.TempDir()
	s.eachUser(b, func(c *imapline.Conn) error { return s.composer.create(c, perUser) })

	results := map[string][]float64{}
	add := func(name string, value float64) { results[name] = append(results[name], value) }
	compare := func(name string) {
		ours := timed(func() { s.backUp(b) })
		theirs := s.restic(b, "backup", spool) - s.restic(b, "backup", empty)
		b.Logf("%s: %.3f s, restic %.3f s", name, ours, theirs)
		add(name, ours/theirs)
	}

	for day := 0; b.Loop(); day++ {
		s.emptyRepository(b)
		noError(b, os.RemoveAll(s.resticDir+"/repository"))
		s.restic(b, "init")
		compare("first")
		add("space", bytesIn(b, s.repository)/bytesIn(b, s.resticDir+"/repository"))
		compare("unchanged")

		s.eachUser(b, func(c *imapline.Conn) error { return s.composer.day(c, perUser, day) })
		compare("day")
	}
	b.Logf("the spool has %.0f MB", bytesIn(b, spool)/1e6)

	deliver := func(name string) {
		for range b.N {
			s.emptyRepository(b)
			busy := s.deliveries(b, func() { s.backUp(b) })
			idle := s.deliveries(b, func() { <-time.After(5 * time.Second) })
			b.Logf("%s: %.0f a second during a first run, and %.0f without", name, busy, idle)
			add(name, busy/idle)
		}
	}
	if *benchDeliveries {
		deliver("deliveries")
		s.reconfigure(b, "c1", "rate", fmt.Sprint(int64(config.Default("coordinator").Backup.Mail.Rate)))
		s.AwaitOutput(b, "c1", "events", "reloaded")
		deliver("deliveries-default-rate")
	}

	for name, values := range results {
		slices.Sort(values)
		b.ReportMetric(values[len(values)/2], name)
	}
}
