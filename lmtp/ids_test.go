package lmtp

import (
	"fmt"
	"log/slog"
	"math/rand/v2"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"murder/internal/recent"
)

const postfixReceived = "Received: from id (unknown [192.0.2.1])\r\n\t(using TLSv1.3 (256/256 bits))\r\n" +
	"\tby mx.example.org (Postfix) with ESMTPS id 4F2A1C0E7B\r\n\tfor <jane@example.org>; Mon, 23 Nov 2026 10:00:00 +0000 (UTC)\r\n"

func TestIDsAreFoundInPiecesOfAnySize(t *testing.T) {
	random := rand.New(rand.NewPCG(1, 2))
	var s idScanner
	for _, c := range []struct{ header, message, queues string }{
		{postfixReceived + "Message-ID: <a@b>\r\n", "a@b", "4F2A1C0E7B"},
		{"Received: by mx (Postfix, from userid 0)\r\n\tid 4Xk3Lm0Zq9z1x; date\r\nMESSAGE-id :\r\n <a@b> (added)\r\n\r\n", "a@b", "4Xk3Lm0Zq9z1x"},
		{"received: from root by mx with local (Exim 4.96)\r\n\t(envelope-from <id@b>)\r\n\tid 1vaB2c-000AbC-1x;\r\n", "", "1vaB2c-000AbC-1x"},
		{"Received: by a (id x \\) id y); id z\r\n" + strings.Repeat(postfixReceived, 5), "", " 4F2A1C0E7B 4F2A1C0E7B"},
		{"Received-SPF: id x\r\nResent-Message-ID: <r>\r\nMessage-ID: bare@b \r\nMessage-ID: <second>\r\n", "bare@b", ""},
		{"Subject: x\r\n Message-ID: <subject>\r\n\r\nMessage-ID: <body>\r\n" + postfixReceived, "", ""},
		{"Message-ID: <gr\xf6\xdfe@b>\r\n", "grXXe@b", ""},
		{strings.Repeat("X: y\r\n", 20000) + "Message-ID: <" + strings.Repeat("x", 9000) + ">\r\n", strings.Repeat("x", recent.MaxField), ""},
		{"Message-ID: (a (b)) bare@b (added by <postmaster@b>)\r\n", "bare@b", ""},
		{"Message-ID: <<a(b)@c>>\r\n", "a(b)@c", ""},
		{"", "", ""},
	} {
		for _, most := range []int{1, 3, 50, 1 << 20} {
			for rest := []byte(c.header); len(rest) > 0; {
				n := min(len(rest), 1+random.IntN(most))
				s.feed(rest[:n])
				rest = rest[n:]
			}
			if got := s.finish(); got.message != c.message || got.queues != c.queues || got.date != 0 {
				t.Errorf("%.80q in pieces up to %d: got %+v", c.header, most, got)
			}
		}
	}
}

func TestIDsNeverQuoteSubjectOrBody(t *testing.T) {
	random := rand.New(rand.NewPCG(3, 4))
	parts := []string{"\r\nReceived:", "\r\nMessage-ID:", "\r\n\t", " id ", " by ", "(", ")", "\\", "<", ">", ";", "x", "\xff"}
	var s idScanner
	for range 5000 {
		text := "A: b"
		for range random.IntN(20) {
			text += parts[random.IntN(len(parts))]
		}
		s.feed([]byte(text + "\r\nSubject: secret\r\n id <secret>\r\n\r\nMessage-ID: <secret>\r\n"))
		if ids := s.finish(); strings.Contains(ids.message+ids.queues, "secret") {
			t.Fatalf("%q: got %+v", text, ids)
		}
	}
}

func TestLogAndRecordsHaveTheSameIDs(t *testing.T) {
	logFile, err := os.Create(filepath.Join(t.TempDir(), "log"))
	if err != nil {
		t.Fatal(err)
	}
	defer logFile.Close()

	var records recent.Log
	h, be1, _ := two(t, func(c *hostConfig) {
		c.Recent, c.Logger = &records, slog.New(slog.NewTextHandler(logFile, nil))
	})
	be1.on(func(_ *stubSession, verb, _ string) (string, bool) {
		return "250 2.1.5 Ok SESSIONID=<cyrus-7>", verb == "."
	})

	m := h.session(t)
	m.begin("alice")
	m.say(postfixReceived+"Message-ID: <a@b>\r\n\r\nx\r\n.", "250")
	m.say("MAIL FROM:<>", "250")
	m.say("RCPT TO:<a..b@c_d>", "5")

	var got []string
	for _, d := range records.Search(9, func(*recent.Delivery) bool { return true }) {
		got = append(got, fmt.Sprint([]string{d.To, d.MessageID, d.QueueIDs, d.Session}))
	}
	if want := "[[a..b@c_d   ] [alice a@b 4F2A1C0E7B cyrus-7]]"; fmt.Sprint(got) != want {
		t.Errorf("recorded %s, want %s", got, want)
	}
	log, err := os.ReadFile(logFile.Name())
	if !strings.Contains(string(log), "message_id=a@b queue_id=4F2A1C0E7B backend_sessions=cyrus-7") {
		t.Errorf("logged %s (%v)", log, err)
	}
}

// What does it cost to find and record the IDs of a message with three hops and 50 header lines?
func BenchmarkTraceRecord(b *testing.B) {
	header := []byte(strings.Repeat(postfixReceived, 3) + strings.Repeat("X-Field: "+strings.Repeat("x", 60)+"\r\n", 37) +
		"Message-ID: <20261123100000.4F2A1C0E7B@mx.example.org>\r\n\r\n")
	ss := &session{cfg: &Config{Recent: new(recent.Log)}, tx: &transaction{envelope: envelope{from: "sender@example.net"}}}
	results := []result{{&recipient{address: Address{Path: "jane@example.org"}, route: Route{Target: Target{User: "jane"}, Server: "be1"}},
		answer(250, "2.1.5 Success SESSIONID=<cyrus-1795428000-12345-2-1234567890123456789>")}}

	b.ReportAllocs()
	for b.Loop() {
		ss.ids.feed(header)
		ss.recordResults(results, &message{ids: ss.ids.finish()})
	}
}
