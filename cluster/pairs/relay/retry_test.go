package relay

import (
	"testing"
	"time"

	"murder/internal/csync"
	"murder/internal/mbox"
)

func TestSharedRetriesEnd(t *testing.T) {
	var s sharedRetries
	now := time.Now()
	got := [...]bool{s.take(now), s.take(now), s.take(now), s.take(now.Add(time.Second)), s.take(now.Add(sharedRetryPause))}
	if want := [...]bool{true, true, false, false, true}; got != want {
		t.Errorf("got the retries %v, want %v", got, want)
	}
}

func TestFifthCrashIsDelayedOnAnyMailbox(t *testing.T) {
	var s crashes
	now := time.Now()
	for i, want := range []time.Duration{0, 0, 0, crashGap} {
		s.add(csync.Request{Kind: "GET MAILBOXES", Mailbox: "board"}, now)
		delay, refuse := s.response(csync.Request{Kind: "GET MAILBOXES", Mailbox: "user.anna"}, mbox.Namespace{}, now)
		if delay != want || refuse {
			t.Errorf("after %d crashes: got %v, %v; want a delay of %v", i+1, delay, refuse, want)
		}
	}
}
