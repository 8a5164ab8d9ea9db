package migration

import (
	"fmt"
	"slices"
	"strings"
	"time"

	"murder/test/cyrus"
	"murder/test/kit/mupdateline"
)

// Tally is what a run is judged by.
type Tally struct {
	Refused []Event  // changes answered NO or BAD, or not at all
	Bounced []Event  // letters answered 5xx
	Lost    []string // letters that were taken and that nobody can read
	Differ  []string // rows of the two maps, after a rest; a missing partition is no difference

	Failed           []Event // logins, STATUS and SELECT
	Changes, Letters int
	Deferred         map[string]int // answers to letters that had to be sent again
	Without          int            // rows without a partition
	Slowest          time.Duration  // change
	Equal            time.Duration  // after the last change the maps were equal
}

func (t Tally) String() string {
	return fmt.Sprintf("refused %d of %d changes, bounced %d of %d letters, deferred %v, lost %d, rows that differ %d (%d without a partition, equal after %s), other refusals %d, slowest change %s",
		len(t.Refused), t.Changes, len(t.Bounced), t.Letters, t.Deferred, len(t.Lost), len(t.Differ), t.Without, t.Equal.Round(time.Millisecond),
		len(t.Failed), t.Slowest.Round(time.Millisecond))
}

// Complaints are the lines that say what was wrong; none if all is as it should be.
func (t Tally) Complaints() []string {
	var all []string
	for _, e := range slices.Concat(t.Refused, t.Bounced, t.Failed) {
		all = append(all, e.String())
	}
	slices.Sort(all)
	for _, l := range t.Lost {
		all = append(all, "lost: "+l)
	}
	for _, d := range t.Differ {
		all = append(all, "differs: "+d)
	}
	return all
}

// End stops the load, lets it rest, reads the letters, and compares the maps of some MUPDATE servers with old's.
func (l *Load) End(maps ...string) (Tally, error) {
	l.Rest()
	rest := time.Now()
	t := Tally{Deferred: map[string]int{}}
	for last := len(maps) == 0; !last; time.Sleep(50 * time.Millisecond) {
		last = time.Since(rest) > l.world.settling(maps)
		var err error
		if t.Differ, t.Without, err = l.world.Differences(maps); err != nil {
			return t, err
		}
		if len(t.Differ) == 0 {
			break
		}
	}
	t.Equal = time.Since(rest)
	l.fetch()
	t.Lost, t.Letters = l.lost, l.taken
	for _, e := range l.where(func(Event) bool { return true }) {
		switch {
		case e.kind == change:
			t.Changes++
			t.Slowest = max(t.Slowest, e.Took)
			if !e.good {
				t.Refused = append(t.Refused, e)
			}
		case e.good:
		case e.later:
			t.Deferred[firstLine(e.Answer)]++
		case e.kind == letter:
			t.Bounced = append(t.Bounced, e)
		default:
			t.Failed = append(t.Failed, e)
		}
	}
	return t, nil
}

// settling is the rest after which some maps must be equal to old's. Cyrus: a master tells its slaves every five seconds.
func (w *World) settling(maps []string) time.Duration {
	if slices.ContainsFunc(w.Frontends(), func(n *cyrus.Node) bool { return slices.Contains(maps, n.Addr(cyrus.MupdatePort)) }) {
		return patience / 3
	}
	return time.Second
}

// Differences compares the maps of MUPDATE servers with old's, and counts the rows to which only the partition lacks. A
// reservation that one side has alone is no mailbox: ours tells old of it only where backends write to both.
func (w *World) Differences(addrs []string) (differ []string, without int, err error) {
	old, err := w.Rows(w.Old.Addr(cyrus.MupdatePort))
	if err != nil {
		return nil, 0, err
	}
	for _, addr := range addrs {
		other, err := w.Rows(addr)
		if err != nil {
			return nil, 0, err
		}
		for name, a := range old {
			b, there := other[name]
			switch {
			case !there && a.Kind == "RESERVE":
			case !there:
				differ = append(differ, fmt.Sprintf("%s lacks %+v", addr, a))
			case a == b:
			case same(a, b):
				without++
			default:
				differ = append(differ, fmt.Sprintf("%+v is at %s %+v", a, addr, b))
			}
		}
		for name, b := range other {
			if _, there := old[name]; !there && b.Kind != "RESERVE" {
				differ = append(differ, fmt.Sprintf("only %s has %+v", addr, b))
			}
		}
	}
	slices.Sort(differ)
	return differ, without, nil
}

// same reports whether two rows differ in nothing but that one has no partition. Cyrus: after RENAME and DELETE the
// master holds "server!".
func same(a, b mupdateline.Row) bool {
	serverA, partA, _ := strings.Cut(a.Location, "!")
	serverB, partB, _ := strings.Cut(b.Location, "!")
	a.Location, b.Location = "", ""
	return a == b && serverA == serverB && (partA == "" || partB == "")
}

func firstLine(s string) string {
	line, _, _ := strings.Cut(s, "\n")
	return line
}
