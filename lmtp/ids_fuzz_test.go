package lmtp

import (
	"slices"
	"strings"
	"testing"

	"murder/internal/recent"
	"murder/test/kit/seed"
)

func FuzzIDs(f *testing.F) {
	seed.Corpus(f, 100, "()<>\\;: \t\n\xff", "Message-ID :\n <a@b>\nSubject: c",
		strings.Repeat("Received: from id (a (b\\))) by c\n\tid <4F2>; date\n", tracedHops+1),
		"Received: id "+strings.Repeat("x", maxField))
	crlf := strings.NewReplacer("\r", "", "\n", "\r\n")

	f.Fuzz(func(t *testing.T, data []byte) {
		header := crlf.Replace(string(data)) + "\r\n\r\n"
		var s idScanner
		s.feed([]byte(header))
		want := s.finish()
		if len(want.message) > recent.MaxField || len(want.queues) > tracedHops*(maxQueueID+1) {
			t.Errorf("too long: %+v", want)
		}

		for piece := range slices.Chunk([]byte(header+"Message-ID: <body>\r\nReceived: id body\r\n"), 1+len(data)%7) {
			s.feed(piece)
		}
		if got := s.finish(); got != want {
			t.Errorf("in pieces and with a body: got %+v, want %+v", got, want)
		}
	})
}
