package lmtp

import (
	"math/rand/v2"
	"slices"
	"strings"
	"testing"
	"time"

	"murder/internal/mbox"
	"murder/test/kit/safety"
)

func TestQueueTime(t *testing.T) {
	want := time.Date(2026, 11, 2, 10, 0, 0, 0, time.UTC).Unix()
	for _, c := range []struct {
		received, recipient string
		queued              int64
	}{
		{"from a (b [192.0.2.1])\r\n\tby mx (Postfix) with ESMTPS id 4F2A\r\n\tfor <j+x@b>; Mon,  2 Nov 2026 11:00:00 +0100 (CET)", "j+x@b", want},
		{"by mx (Postfix, from userid 0)\r\n\tid 4Xk3; Mon,  2 Nov 2026 10:00:00 +0000 (UTC)", "", want},
		{"from for by mx with esmtp (Exim 4.96)\r\n\t(envelope-from <a;b@c>)\r\n\tid 1vaB2c-000AbC-1x\r\n\tfor j@b;\r\n\tMon, 02 Nov 2026 05:00:00 -0500", "j@b", want},
		{"by mx; Mon, 02 Nov 2026 10:00:00 +0000", "", 0},
		{"by mx id 4F2A; today", "", 0},
		{"by mx id 4F2A", "", 0},
	} {
		var s idScanner
		s.feed([]byte("Delivered-To: j@b\r\nReceived: " + c.received + "\r\n" + postfixReceived))
		if got := s.finish(); got.queued != c.queued || got.recipient != c.recipient {
			t.Errorf("%q: got %+v", c.received, got)
		}
	}
}

// added returns the fields that a new frontend puts before a message.
func added(t *testing.T, text string) string {
	t.Helper()
	h, be1, _ := two(t, func(c *hostConfig) { c.NoTrace = true })
	outcome(t, h.session(t).deliver(text, "alice"), "250")
	fields, unchanged := strings.CutSuffix(be1.delivered()[0].data, text)
	if !unchanged {
		t.Fatalf(safety.Violation+"%q has become %q", text, fields)
	}
	return fields
}

func TestMissingFieldsAreTheSameInEachAttempt(t *testing.T) {
	bare := postfixReceived + "Subject: x\r\n\r\nhi\r\n"
	first := strings.Split(added(t, bare), "\r\n")
	if len(first) != 3 || !strings.HasPrefix(first[0], "Message-ID: <") || !strings.HasPrefix(first[1], "Date: Mon, 23 Nov 2026 10:00:00 +0000") {
		t.Fatalf("got %q", first)
	}
	if again := strings.Split(added(t, bare), "\r\n"); !slices.Equal(again, first) {
		t.Errorf("got %q, and then %q", first, again)
	}

	for _, other := range []string{strings.Replace(bare, "4F2A", "4F2B", 1), bare + "more\r\n"} {
		if got := added(t, other); strings.Contains(got, first[0]) || strings.Contains(got, first[1]) {
			t.Errorf(safety.Violation+"%q gets another message's %q", other, got)
		}
	}
	for _, text := range []string{"Subject: no queue ID\r\n\r\nhi\r\n", postfixReceived + "message-id :\r\ndate:\r\n\r\nhi\r\n"} {
		if got := added(t, text); got != "" {
			t.Errorf("%q gets %q", text, got)
		}
	}
}

func TestOnlyPossibleRetriesAreSearched(t *testing.T) {
	var r repeats
	check := func(why string, now, queued int64, index, changed uint64, want mbox.Name) {
		t.Helper()
		route := &Route{Target: Target{Name: "user.a"}, Index: index, changed: changed}
		if got := r.account(route, queued, time.Unix(now, 0)); got != want {
			t.Errorf("%s: got %q, want %q", why, got, want)
		}
	}

	check("queued before this frontend began", 100, 99, 10, 5, "user.a")
	check("new", 102, 101, 10, 5, "")
	check("the MTA's clock is ahead", 102, 900, 10, 5, "")
	check("merely old", 140, 101, 11, 5, delayedMail)
	check("queued before a move", 150, 149, 20, 20, "user.a")
	check("queued after it", 151, 151, 21, 20, "")
	check("queued before it, and retried later", 900, 149, 90, 20, "user.a")

	r.noteFailure(time.Unix(1000, 0))
	check("queued before a failure", 1001, 1000, 91, 20, "user.a")
	check("queued after it", 1001, 1001, 91, 20, "")

	for i := range uint64(2 * maxMarks) {
		check("new", 2000+int64(i), 2000+int64(i), 100+i, 20, "")
	}
	if len(r.marks) != maxMarks {
		t.Errorf("%d marks", len(r.marks))
	}
}

func TestSearchesHaveABudget(t *testing.T) {
	var r repeats
	now := time.Unix(600, 0)
	for range searchBudget / slowSearch {
		r.spend("user.small", slowSearch, now)
		r.spend("user.huge", 2*slowSearch, now)
		r.spend(delayedMail, slowSearch, now)
	}
	for account, want := range map[mbox.Name]int{"user.small": maxSearchedFolders, "user.huge": firstFolders, delayedMail: 0} {
		if got := r.folderLimit(account, now); got != want {
			t.Errorf("%s may search %d folders, want %d", account, got, want)
		}
	}
	if !r.spend("user.huge", 0, now.Add(time.Minute)) {
		t.Error("the budget is not renewed")
	}
}

func TestOnlyALikelyRetryWaitsForItsSearch(t *testing.T) {
	now := time.Unix(100_000, 0)
	for _, c := range []struct {
		account mbox.Name
		result  string
		age     time.Duration
		want    bool
	}{
		{"user.a", "late", 5 * time.Minute, true},
		{"user.a", "skipped", 5 * time.Minute, true},
		{"user.a", "failed", 5 * time.Minute, false},
		{"user.a", "absent", 5 * time.Minute, false},
		{"user.a", "late", deferralAge, false},
		{"user.a", "late", -deferralAge, false},
		{delayedMail, "late", 5 * time.Minute, false},
	} {
		if got := defers(c.account, c.result, now.Add(-c.age).Unix(), now); got != c.want {
			t.Errorf("%+v: got %v", c, got)
		}
	}
}

func TestOnlyTheSameMessageIsACopy(t *testing.T) {
	const (
		trace = "Return-Path: <a@b>\r\nReceived: by be1\r\nX-Sieve: CMU\r\nReceived: by f1\r\n"
		text  = postfixReceived + "Subject: grXXe\r\n\r\n.dot\r\nend\r\n"
	)
	sent := "Return-path: <old>\r\nDelivery-date: now\r\n" + strings.NewReplacer("XX", "\xf6\xdf", ".dot", "..dot").Replace(text)
	if !isCopy(strings.NewReader(trace+text), strings.NewReader(sent)) {
		t.Fatal("the copy is not recognized")
	}

	others := []string{trace + "Received: by list\r\n" + text, trace + text + "\r\n", trace + strings.TrimSuffix(text, "end\r\n"), ""}
	random := rand.New(rand.NewPCG(5, 6))
	for range 500 {
		i := random.IntN(len(text))
		others = append(others, trace+text[:i]+"#"+text[i+1:])
	}
	for _, other := range others {
		if isCopy(strings.NewReader(other), strings.NewReader(sent)) {
			t.Errorf(safety.Violation+"%q is taken for a copy", other)
		}
	}

	long := strings.Repeat("X: y\r\n", maxComparedHeader/6+1) + text
	if isCopy(strings.NewReader(long), strings.NewReader(long)) {
		t.Error("the header has no limit")
	}
}
