package bench

import (
	"context"
	"fmt"
	"os"
	"strconv"
	"strings"
	"testing"
	"time"

	operator "murder/cluster/admin"
	"murder/internal/mbox"
	"murder/mupdate"
	"murder/test/cyrus"
	"murder/test/kit/imapline"
	"murder/test/kit/mupdateline"
	"murder/test/migration"
)

// moving starts a Cyrus Murder with our cluster beside it.
func moving(b *testing.B, o migration.Options) *migration.World {
	b.Helper()
	if missing := cyrus.Missing(); len(missing) > 0 {
		b.Skip("needs Cyrus: " + strings.Join(missing, "; "))
	}
	w, err := migration.New(o)
	if err != nil {
		b.Fatal(err)
	}
	b.Cleanup(func() {
		if err := w.Close(); err != nil {
			b.Error(err)
		}
	})
	return w
}

func migrate(b *testing.B, w *migration.World, do string) {
	b.Helper()
	if answer, err := w.Insist(context.Background(), do); err != nil {
		b.Fatalf("%v; it said %+v", err, answer)
	}
}

// How long does a CREATE at a backend take while the map moves: with Cyrus's master alone, while it decides and we pass
// writes on to it, while we decide and keep it current, and with the cluster alone?
func BenchmarkMigrationCreate(b *testing.B) {
	w := moving(b, migration.Options{Backends: 1, Frontends: -1})
	create := func(phase string) {
		b.Run("phase="+phase, func(b *testing.B) {
			measure(b, 1, func(int) (*imapline.Conn, error) { return w.Backends()[0].IMAP(w.Admin()) }, func(c *imapline.Conn) { c.Close() },
				func(c *imapline.Conn, _ int) error {
					_, err := c.OK("CREATE user.c%d", serial.Add(1))
					return err
				})
		})
	}
	create("alone")
	migrate(b, w, operator.MigrateFollow)
	if err := w.Lead(true, w.Names()...); err != nil {
		b.Fatal(err)
	}
	create("follow")
	migrate(b, w, operator.MigrateTakeover)
	create("lead")
	migrate(b, w, operator.MigrateFinalize)
	create("finalized")
}

// What does it cost Cyrus's master that we follow it: time of a change, and of its processor for each? Beside it nobody
// follows, or a frontend of Cyrus does.
func BenchmarkMigrationFollowed(b *testing.B) {
	w := moving(b, migration.Options{Backends: 1, Frontends: 1})
	old, fe := w.Old, w.Frontends()[0]
	change := func(follower string) {
		b.Run("follower="+follower, func(b *testing.B) {
			before := cpuOf(old.PID())
			measure(b, 4, open(old.Addr(cyrus.MupdatePort)), shut, func(c *mupdate.Client, _ int) error {
				return c.Activate(context.Background(), mbox.Name(fmt.Sprintf("user.f%d", serial.Add(1))), "be1.rig.test!default", "owner\tlrs\t")
			})
			b.ReportMetric(float64((cpuOf(old.PID())-before).Microseconds())/float64(b.N), "old-cpu-µs/op")
		})
	}
	change("cyrus")
	if err := fe.Stop(); err != nil {
		b.Fatal(err)
	}
	change("nobody")
	migrate(b, w, operator.MigrateFollow)
	change("ours")
}

// moved is how many mailboxes BenchmarkMigrationDump moves: $MURDER_BENCH_MOVED, by default 600 000.
func moved() int {
	if n, err := strconv.Atoi(os.Getenv("MURDER_BENCH_MOVED")); err == nil && n > 0 {
		return n
	}
	return 600_000
}

// How long does it take from `murderctl migrate follow` until both maps are equal, and what does the node that leads need
// for it? How long does a writer at Cyrus's master wait meanwhile? Beside it the least that a follower can cost: one that
// reads the map and forgets it.
func BenchmarkMigrationDump(b *testing.B) {
	rows := moved()
	w := moving(b, migration.Options{Backends: 1, Frontends: -1, Mailboxes: rows})
	old := w.Old.Addr(cyrus.MupdatePort)
	// The map comes only once: what is measured then is told for each run of the benchmark.
	once := func(follower string, follow func(b *testing.B)) {
		var took, waited time.Duration
		b.Run(fmt.Sprintf("mailboxes=%d/follower=%s", rows, follower), func(b *testing.B) {
			if took == 0 {
				stop, began := writeUntil(b, old), time.Now()
				follow(b)
				took, waited = time.Since(began), stop()
			}
			b.ReportMetric(0, "ns/op")
			b.ReportMetric(took.Seconds(), "s")
			b.ReportMetric(waited.Seconds(), "writer-s")
		})
	}
	once("none", func(*testing.B) { time.Sleep(time.Second) })
	once("reader", func(b *testing.B) {
		c, err := mupdateline.Login(old, w.Admin(), w.Password())
		if err != nil {
			b.Fatal(err)
		}
		defer c.Close()
		tag, err := c.Send("UPDATE")
		if err == nil {
			err = c.Skip(tag)
		}
		if err != nil {
			b.Fatal(err)
		}
	})
	leader, err := w.Cluster.Leader(context.Background())
	if err != nil {
		b.Fatal(err)
	}
	pid := w.Cluster.PID(leader)
	before := cpuOf(pid)
	once("ours", func(b *testing.B) { followWhole(b, w, rows) })
	used := cpuOf(pid) - before
	b.Logf("the node that leads: %.1f s of processor time, %d MB of memory at most", used.Seconds(), peakOf(pid)>>20)
	migrate(b, w, operator.MigrateAbort)
	once("ours-again", func(b *testing.B) { followWhole(b, w, rows) })
	differ, _, err := w.Differences([]string{w.Cluster.Addr("f1", "mupdate")})
	if err != nil || len(differ) > 0 {
		b.Errorf("%d rows differ (%v): %.300q", len(differ), err, differ)
	}
}

// followWhole returns when the whole map of the old master is ours.
func followWhole(b *testing.B, w *migration.World, rows int) {
	migrate(b, w, operator.MigrateFollow)
	for {
		m, err := w.Migration(context.Background())
		if err != nil {
			b.Fatal(err)
		}
		if m.Stream == operator.StreamFollowing && m.Rows >= rows {
			return
		}
		time.Sleep(10 * time.Millisecond)
	}
}

// writeUntil writes to a MUPDATE server until it is told to stop, and returns the longest wait for an answer.
func writeUntil(b *testing.B, addr string) (stop func() time.Duration) {
	c, err := dialMupdate(addr)
	if err != nil {
		b.Fatal(err)
	}
	ctx, cancel := context.WithCancel(context.Background())
	longest := make(chan time.Duration)
	go func() {
		defer c.Close()
		var most time.Duration
		for ctx.Err() == nil {
			began := time.Now()
			if err := c.Activate(context.Background(), "user.writer", "be1.rig.test!default", "owner\tlrs\t"); err != nil {
				b.Error(err)
				break
			}
			most = max(most, time.Since(began))
			time.Sleep(5 * time.Millisecond)
		}
		longest <- most
	}()
	return func() time.Duration { cancel(); return <-longest }
}
