package relay

import (
	"slices"
	"strings"
	"testing"
	"time"
)

var start = time.Unix(1e9, 0)

const applyKim = "APPLY LOCAL_MAILBOX %(UNIQUEID 1 MBOXNAME user.kim PARTITION extra)"

// play takes commands and responses in turn.
func play(lines ...string) *dialogue {
	d := &dialogue{}
	for i, line := range lines {
		if i%2 == 0 {
			d.sent([]byte(line+"\r\n"), start)
		} else {
			d.received([]byte(line+"\r\n"), start)
		}
	}
	return d
}

func TestCauseOfAFailure(t *testing.T) {
	for want, lines := range map[string][]string{
		`refuses mailbox "user.kim": "APPLY MAILBOX: NO Unknown error"`: {applyKim, "NO Unknown error", "RESTART", "OK Restarting"},

		"refuses nothing": {applyKim, "NO IMAP_SYNC_CHECKSUM Checksum Failure", applyKim, "OK success",
			"GET FULLMAILBOX gone", "NO IMAP_MAILBOX_NONEXISTENT No Such Mailbox"},

		`"user.kim", or a folder that changed with it: "APPLY MESSAGE: * Fatal error: x"`: {"GET MAILBOXES (user.kim user.kim.a)", "OK success",
			"APPLY MESSAGE ()", "* Fatal error: x", "GET USER kim"},
	} {
		if got := (stuck{failure: play(lines...).refused()}).cause("be1", "be2"); !strings.Contains(got, want) {
			t.Errorf("got %s, want %s", got, want)
		}
	}
}

func TestLargeFoldersGetMoreTime(t *testing.T) {
	large := applyKim + strings.Repeat(" ", bulkSize)
	for name, c := range map[string]struct {
		*dialogue
		after         time.Duration
		overdue, busy bool
	}{
		"idle":                   {play(applyKim, "OK success"), time.Hour, false, false},
		"progress":               {play(applyKim, "OK success"), time.Second, false, true},
		"marker":                 {play("APPLY SUB %(USERID "+MarkerUser+" MBOXNAME m)", "OK success"), time.Second, false, false},
		"small folder":           {play(applyKim), 2 * time.Minute, true, false},
		"unfinished response":    {play("GET USER kim", "* LSUB ()"), 2 * time.Minute, true, false},
		"large folder":           {play(large), 20 * time.Minute, false, true},
		"cleanup after it":       {play(large, "OK success", "RESTART"), 2 * time.Minute, false, false},
		"large folder, too long": {play(large), time.Hour, true, true},
	} {
		now := start.Add(c.after)
		_, overdue := c.silence(now, time.Minute)
		if busy := c.dialogue.busy(now); overdue != c.overdue || busy != c.busy {
			t.Errorf("%s: overdue %t, busy %t", name, overdue, busy)
		}
	}
}

func TestBackoff(t *testing.T) {
	refused := play(applyKim, "NO Unknown error").refused()
	var s stuck
	var seconds []float64
	now := start
	for attempt := range 7 {
		s = s.after(refused, now, now)
		now = now.Add(s.backoff())
		seconds = append(seconds, s.backoff().Seconds())
		if s.current(now) != (attempt >= 2) {
			t.Errorf("attempt %d: reported: %t", attempt, s.current(now))
		}
	}
	if !slices.Equal(seconds, []float64{0, 1, 2, 4, 8, 8, 8}) {
		t.Errorf("pauses: %v", seconds)
	}

	later := now.Add(time.Minute)
	if s.current(later) || s.after(refused, later, later).backoff() != 0 || s.after(nil, now, later).backoff() != 0 {
		t.Error("the series outlasts a minute without failures")
	}
}
