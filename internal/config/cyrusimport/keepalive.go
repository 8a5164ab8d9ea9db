package cyrusimport

import (
	"cmp"
	"time"

	"murder/internal/config"
)

// keepalive translates the tcp_keepalive options. IMAP's count, because its clients stay connected longest.
//
// Cyrus: tcp_enable_keepalive in lib/util.c ignores the values unless tcp_keepalive is on. 0 is the system's default.
func (t *translation) keepalive() {
	scope := t.of("imap")
	enabled := on(t.pick(scope, anyOn, "no", "tcp_keepalive").Value)

	var theirs config.Keepalive
	for _, r := range []rule{
		{option: "tcp_keepalive_idle", set: span(&theirs.Idle, "s")},
		{option: "tcp_keepalive_intvl", set: span(&theirs.Interval, "s")},
		{option: "tcp_keepalive_cnt", set: number(&theirs.Count)},
	} {
		r.protocol, r.merge = "imap", firstSet
		if !enabled {
			r.set = func(string) string { return "ignored, as by Cyrus, because tcp_keepalive is off; see [keepalive]" }
		}
		t.apply(r)
	}

	ours := &t.in.Config.Keepalive
	ours.Idle = cmp.Or(theirs.Idle, ours.Idle)
	ours.Interval = cmp.Or(theirs.Interval, ours.Interval)
	ours.Count = cmp.Or(theirs.Count, ours.Count)

	if len(scope) == 0 || !t.in.Config.Serves() {
		return
	}
	if theirs.Idle.Duration == 0 {
		t.note("keepalive.idle: quiet clients get a TCP probe every %s, which Cyrus sent less often or never: raise it to save phones' batteries", ours.Idle)
	}
	if ours.Count > 0 && ours.Tolerance() < 3*time.Minute {
		t.note("keepalive.count: as with Cyrus, a phone that has no reception for %s can lose its connection and miss new mail: raise it, or keepalive.interval", ours.Tolerance())
	}
}
