//go:build cyrus

package moves

import (
	"fmt"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"murder/cluster/moves/move"
	"murder/test/cyrus"
	"murder/test/kit/dialogue"
	"murder/test/kit/imapline"
	"murder/test/kit/safety"
)

// Parallel moves from a large backend share one listing, and still find a duplicate ID that is newer.
func TestMovesShareAListing(t *testing.T) {
	t.Parallel()
	s := startCyrusMoveSite(t, 1, nil, "reconcile.every=0s")
	// Cyrus before 3.6 has no -L, and its dump has no unique IDs. Records without one must not stop a move.
	undump, line := []string{"-u"}, "filler%04d\t0 default anyone\tl\t\n"
	if cyrus.AtLeast(t, 3, 6) {
		undump, line = []string{"-u", "-L"}, "filler%04d\t0 default anyone\tl\t>filler%[1]d 1 2 3 4 -\n"
	}
	var list strings.Builder
	for n := range 2000 { // without files
		fmt.Fprintf(&list, line, n)
	}
	source := s.rig.Node("be1")
	must[string](t)(source.ExecInput(list.String(), "ctl_mboxlist", undump...))
	must[string](t)(source.Exec("ctl_mboxlist", "-m"))
	run := func(commands ...string) {
		c := must[*imapline.Conn](t)(source.IMAP("cyrus"))
		defer func() { noError(t, c.Close()) }()
		for _, command := range commands {
			_, err := c.OK("%s", command)
			noError(t, err)
		}
	}
	users := []string{"m01", "m02", "m03", "m04", "m05", "m06", "m07", "m08"}
	for _, user := range users {
		run("CREATE user." + user) // without #sieve, which the move creates after the listing
	}
	run("CREATE user.m10", "CREATE user.m10.own"+withID("s"))

	var listings atomic.Int32
	s.relays[0].Decide(func(l dialogue.Line) dialogue.Fate {
		if l.Client && strings.Contains(l.Text, "(*) RETURN (STATUS") && listings.Add(1) == 1 {
			time.Sleep(3 * time.Second) // so that it is reused for five minutes
		}
		return dialogue.Pass
	})
	s.await(t, s.begin(t, 1, append(users, "--parallel", "4")...), move.PlanDone)
	if n := listings.Load(); n != 1 {
		t.Errorf("%d listings for %d moves", n, len(users))
	}

	if !cyrus.AtLeast(t, 3, 6) {
		return
	}
	run("CREATE twin"+withID("s"), "SETACL user.m10.own bob lr")
	id := s.begin(t, 1, "m10")
	until(t, "the end of the move", func() bool { return s.plan(id).Finished() })
	if got := fmt.Sprintf("%+v", s.plan(id)); !strings.Contains(got, "same unique ID") {
		t.Errorf(safety.Violation+"the move was not refused: %s", got)
	}
}
