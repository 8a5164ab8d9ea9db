//go:build cyrus

package imapcyrus

import (
	"fmt"
	"regexp"
	"slices"
	"strings"
	"testing"
	"time"
)

// gappyFolder creates a folder of erin's from which every fifth message has been expunged. It returns the commands of a client
// of the first frontend that has missed one more expunge and one change of flags, and of one that has missed nothing.
func gappyFolder(t testing.TB, name string, uids int) (selects, fetches, current string) {
	e := direct(t, world.Be1, "erin")
	e.Patience = 5 * time.Minute
	e.ok("CREATE %s", name)
	t.Cleanup(func() { e.ok("DELETE %s", name) })
	e.append(name, message(name))
	e.ok("SELECT %s", name)
	for n := 1; n < uids; n *= 2 {
		e.ok("COPY 1:%d %s", min(n, uids-n), name)
		e.ok("NOOP")
	}
	for uid := 5; uid <= uids; {
		var set []string
		for ; uid <= uids && len(set) < 10_000; uid += 5 {
			set = append(set, fmt.Sprint(uid))
		}
		e.ok(`UID STORE %s +FLAGS.SILENT (\Deleted)`, strings.Join(set, ","))
	}
	e.ok("CLOSE")

	resyncs := func() (selects, fetches string) {
		c := at(t, "erin")
		c.ok("ENABLE QRESYNC")
		state := regexp.MustCompile(`(?s)UIDVALIDITY (\d+).*HIGHESTMODSEQ (\d+)`).FindStringSubmatch(strings.Join(c.ok("SELECT %s", name), "\n"))
		c.ok("UNSELECT")
		return fmt.Sprintf("SELECT %s (QRESYNC (%s %s))", name, state[1], state[2]),
			fmt.Sprintf("UID FETCH 1:* (FLAGS) (CHANGEDSINCE %s VANISHED)", state[2])
	}
	selects, fetches = resyncs()
	e.ok("SELECT %s", name)
	e.ok(`UID STORE 1 +FLAGS.SILENT (\Answered)`)
	e.ok(`UID STORE 2 +FLAGS.SILENT (\Deleted)`)
	e.ok("CLOSE")
	current, _ = resyncs()
	return selects, fetches, current
}

func resyncing(c *client, folder string) *client {
	c.ok("ENABLE QRESYNC")
	c.ok("SELECT %s", folder)
	return c
}

// Only a frontend that has not seen the client's state on this backend reports old gaps, and never to a current client.
func TestResyncReportsOldGapsOnlyInDoubt(t *testing.T) {
	selects, fetches, current := gappyFolder(t, "gaps", 20)
	backend := resyncing(direct(t, world.Be1, "erin"), "gaps")
	seen, unseen := resyncing(at(t, "erin"), "gaps"), resyncing(dial(t, world.F2, "erin"), "gaps")
	for _, command := range []string{selects, fetches} {
		has(t, same(t, seen, backend, "%s", command), "* VANISHED (EARLIER) 2")

		lines := unseen.ok("%s", command)
		has(t, lines, "* VANISHED (EARLIER) 2,5,10,15,20")
		hasNot(t, lines, "* VANISHED (EARLIER) 2")
		has(t, lines, `* 1 FETCH ...\Answered...`)
	}
	hasNot(t, same(t, unseen, backend, "%s", current), "* VANISHED...")
}

// BenchmarkResync compares the time of a SELECT with QRESYNC at a frontend with that at its backend.
func BenchmarkResync(b *testing.B) {
	for _, uids := range []int{20, 25_000} {
		folder := fmt.Sprint("resync", uids)
		behind, _, current := gappyFolder(b, folder, uids)
		backend := resyncing(direct(b, world.Be1, "erin"), folder)
		for _, c := range []struct{ name, addr, command string }{
			{"current", world.F1, current}, {"behind", world.F1, behind}, {"unseen", world.F2, behind},
		} {
			frontend := resyncing(dial(b, c.addr, "erin"), folder)
			b.Run(fmt.Sprint(c.name, "/", uids), func(b *testing.B) {
				var ratios []float64
				for b.Loop() {
					ratios = append(ratios, seconds(frontend, c.command)/seconds(backend, c.command))
				}
				slices.Sort(ratios)
				b.ReportMetric(ratios[len(ratios)/2], "time-ratio")
			})
		}
	}

	b.Run("MOVE of one message out of a shared mailbox", func(b *testing.B) {
		erin := resyncing(at(b, "erin"), "resync25000")
		erin.ok("SETACL resync25000 bob lr")
		for b.Loop() {
			erin.ok(`MOVE 1 "Shared Folders/shared"`)
		}
	})
}

func seconds(c *client, command string) float64 {
	began := time.Now()
	c.ok("%s", command)
	return time.Since(began).Seconds()
}
