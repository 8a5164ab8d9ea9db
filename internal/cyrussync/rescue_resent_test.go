package cyrussync

import (
	"strings"
	"testing"

	"murder/internal/cyrusadmin"
)

func TestFingerprint(t *testing.T) {
	const frontend = "Received: from mx ([192.0.2.1])\r\n\tby f1 with LMTP id ABCDEFGH23456722;\r\n\tThu, 01 Jan 2026 00:00:02 +0000\r\n"
	const mta = "Received: from there\r\n\tby mx (Postfix) with ESMTP id 4F1A;\r\n\tThu, 01 Jan 2026 00:00:01 +0000\r\n"
	sent := mta + "Message-ID: <1@example.org>\r\nSubject: hello\r\n\r\n" + strings.Repeat("text\r\n", maxTrace) + "end\r\n"
	stored := "Return-Path: <joe@example.org>\r\nReceived: from f1 ([192.0.2.2])\r\n\t by be1 (Cyrus 3.6.1) with LMTPA;\r\n\t Thu, 01 Jan 2026 00:00:02 +0000\r\n" +
		"X-Cyrus-Session-Id: cyrus-1\r\nX-Sieve: CMU Sieve 3.0\r\n" + frontend + sent
	first, _, _ := fingerprintOf(strings.NewReader(stored))

	for _, c := range []struct {
		old, changed string
		same         bool
	}{
		{"be1", "replica.example.org", true},
		{"f1", "f2", true},
		{":02 ", ":59 ", true},
		{"cyrus-1", "cyrus-2", true},
		{"LMTPA;", "LMTPSA\r\n\t (version=TLSv1.3);", true},
		{"\t by be1", "\t (authenticated user=proxy bits=0)\r\n\t by be1", true},
		{frontend, "", true},
		{frontend, frontend + frontend, false},
		{mta, "", false},
		{"4F1A", "4F1B", false},
		{"joe@", "jane@", false},
		{"hello", "Hello", false},
		{"end", "End", false},
		{"X-Sieve", "X-Other", false},
	} {
		second, delivered, err := fingerprintOf(strings.NewReader(strings.ReplaceAll(stored, c.old, c.changed)))
		if err != nil || !delivered || (first == second) != c.same {
			t.Errorf("with %q for %q: same is %v, delivered is %v, %v", c.changed, c.old, first == second, delivered, err)
		}
	}

	for _, text := range []string{"", sent, "Return-Path: <>\r\n" + sent, "\r\n" + stored} {
		if _, delivered, err := fingerprintOf(strings.NewReader(text)); delivered || err != nil {
			t.Errorf("%.40q: delivered is %v, %v", text, delivered, err)
		}
	}
}

func TestArrivalsAreReadOnce(t *testing.T) {
	a, wanted := newArrivals(), map[string][]cyrusadmin.Record{}
	for _, size := range []uint32{1000, 90_000} {
		a.unread[sizeClass(cyrusadmin.Record{Size: size})] = []arrival{{folderID: "inbox", uid: size}}
	}

	for size, want := range map[uint32]bool{1000 - traceSlack: true, 1000: true, 1000 + traceSlack: true, 5000: false} {
		if got := a.takeSimilar(cyrusadmin.Record{Size: size}, wanted); got != want {
			t.Errorf("size %d: found is %v", size, got)
		}
	}
	if got := wanted["inbox"]; len(got) != 1 || got[0].UID != 1000 {
		t.Errorf("read %v", got)
	}
}

func TestOnlyUnusedUIDsAreSkipped(t *testing.T) {
	r := &rescue{homeByID: map[string]cyrusadmin.Folder{"used": {LastUID: 20}, "idle": {LastUID: 20}}, arrivals: newArrivals()}
	r.arrivals.firstUID["used"] = 10
	for _, c := range []struct {
		id   string
		uid  uint32
		want bool
	}{{"used", 9, true}, {"used", 10, false}, {"idle", 20, true}, {"idle", 21, false}, {"absent", 1, true}} {
		if r.inGap(cyrusadmin.Folder{UniqueID: c.id}, c.uid) != c.want {
			t.Errorf("wrong for %+v", c)
		}
	}
}
