package bench

import (
	"fmt"
	"os"
	"strconv"
	"strings"
	"syscall"
	"testing"
	"time"

	"murder/cluster/mailboxes/reconcile"
	"murder/test/cyrus"
	"murder/test/kit/harness"
	"murder/test/kit/loopback"
)

// How much CPU time does a backend spend on a round that finds no difference, compared with such a push, and does that
// grow linearly? The sizes are $MURDER_BENCH_RECONCILED (default 100,000) and a tenth of it. The mailboxes are only in the
// backend's list, which is all that either reads.
func BenchmarkReconcile(b *testing.B) {
	cyrus.Require(b)
	size, err := strconv.Atoi(os.Getenv("MURDER_BENCH_RECONCILED"))
	if err != nil {
		size = 100_000
	}
	net, err := loopback.Claim()
	check := func(b *testing.B, err error) {
		b.Helper()
		if err != nil {
			b.Fatal(err)
		}
	}
	check(b, err)
	b.Cleanup(func() { net.Release() })
	o := cyrus.Options{Net: net, NoPush: true}
	args, err := cyrus.ClusterArgs(o)
	check(b, err)
	cluster := harness.Start(b, harness.Options{Net: net, Coordinators: 1, Args: args})
	client, err := cluster.Admin("c1")
	check(b, err)
	defer client.Close()
	o.Mupdate = cluster.Addr("c1", "mupdate")
	w := &world{}
	w.rig, err = cyrus.New(o)
	check(b, err)
	b.Cleanup(w.rig.Close)
	err = w.runInMemory()
	for _, unmount := range w.close {
		b.Cleanup(unmount)
	}
	check(b, err)

	for i, count := range []int{size / 10, size} {
		be := w.rig.Backends()[i]
		push := func() error { _, err := be.Exec("ctl_mboxlist", "-m"); return err }
		check(b, addListed(be, 0, count))
		check(b, be.Start())
		b.Run(fmt.Sprintf("mailboxes=%d", count), func(b *testing.B) {
			var pushes, rounds time.Duration
			for b.Loop() {
				before := cpuOfChildren()
				check(b, push())
				pushes += cpuOfChildren() - before

				// Each record has the log index of its last write.
				records, err := cluster.Murderctl(b.Context(), "c1", "mailbox", "list", "--consistent", "-o", "json")
				check(b, err)
				before = cpuOf(be.PID())
				r, err := reconcile.Run.Call(b.Context(), client, reconcile.RoundRequest{Server: be.Server})
				rounds += cpuOf(be.PID()) - before
				check(b, err)
				after, err := cluster.Murderctl(b.Context(), "c1", "mailbox", "list", "--consistent", "-o", "json")
				check(b, err)
				if want := fmt.Sprintf("%d mailboxes compared with the map: no difference", count); r.Summary() != want || string(after) != string(records) {
					b.Fatalf("%s; records unchanged: %t", r.Summary(), string(after) == string(records))
				}
			}
			b.ReportMetric(0, "ns/op")
			b.ReportMetric(pushes.Seconds()/float64(b.N), "push-cpu-s")
			b.ReportMetric(rounds.Seconds()/float64(b.N), "round-cpu-s")
			b.ReportMetric(float64(rounds)/float64(pushes), "round/push")
			b.ReportMetric(float64(rounds.Microseconds())/float64(b.N*count), "round-cpu-µs/mailbox")
		})
	}
}

// addListed adds the mailboxes with the numbers from to to-1 to a backend's list, without files, and pushes them to the map.
func addListed(be *cyrus.Node, from, to int) error {
	var list strings.Builder
	for n := from; n < to; n++ {
		name := fmt.Sprintf("user.%s-%06d", be.Name, n/10)
		if n%10 > 0 {
			name += fmt.Sprint(".folder", n%10)
		}
		fmt.Fprintf(&list, "%s\t0 default owner\tlrswipkxtecdan\t>%s-id%d 1 2 3 4 -\n", name, be.Name, n)
		if (n+1)%2000 == 0 || n+1 == to { // in batches, each within the rig's time limit for a tool
			if _, err := be.ExecInput(list.String(), "ctl_mboxlist", "-u", "-L"); err != nil {
				return err
			}
			list.Reset()
		}
		if (n+1)%10_000 == 0 || n+1 == to {
			if _, err := be.Exec("ctl_mboxlist", "-m"); err != nil {
				return err
			}
		}
	}
	return nil
}

// cpuOfChildren is the CPU time of this process's children that have ended.
func cpuOfChildren() time.Duration {
	var u syscall.Rusage
	_ = syscall.Getrusage(syscall.RUSAGE_CHILDREN, &u) // fails only for invalid arguments
	return time.Duration(u.Utime.Nano() + u.Stime.Nano())
}
