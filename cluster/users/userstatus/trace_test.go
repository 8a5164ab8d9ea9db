package userstatus

import (
	"fmt"
	"log/slog"
	"math/rand/v2"
	"net/url"
	"strings"
	"testing"
	"time"

	"murder/cluster/admin"
	"murder/cluster/peer/identity"
	"murder/cluster/service"
	"murder/internal/mbox"
	"murder/internal/recent"
)

// indexOf returns the index of a file with some records.
func indexOf(t *testing.T, records ...recent.Delivery) (index *recent.Index) {
	storage := recent.Storage{Dir: t.TempDir(), Log: slog.New(slog.DiscardHandler), Spare: func() int64 { return 1 << 30 },
		Limits: func() (time.Duration, int64) { return time.Hour, 1 << 30 }}
	var writer, reader recent.Log
	for i := range 1000 {
		d := records[i%len(records)]
		d.At, d.Text = time.Now(), strings.Repeat("x", recent.MaxField)
		writer.AddDelivery(d.User, d)
	}
	for _, l := range []*recent.Log{&writer, &reader} {
		l.Persist(storage)
		if err := l.Close(t.Context()); err != nil {
			t.Fatal(err)
		}
	}

	reader.Scan(t.Context(), recent.Deliveries, recent.Query{Wanted: func(x *recent.Index) bool { index = x; return false }}, nil)
	return index
}

func TestTraceQueries(t *testing.T) {
	localUser := func(address string) (mbox.UserID, bool) {
		local, _ := splitAddress(address)
		return mbox.UserID(local), true
	}
	at := time.Date(2026, 3, 1, 12, 0, 0, 0, time.UTC)
	mail := recent.Delivery{At: at, From: "ben@partner.example", To: "Jane+lists@example.org", User: "jane", MessageID: "a@b", QueueIDs: "Q1 Q2"}
	typo := recent.Delivery{At: at, To: "jnae@example.org", User: "jnae", Unknown: true, Lookup: true}
	index, indexOfMail := indexOf(t, mail, typo), indexOf(t, mail)
	if newMatcher(admin.TraceQuery{Any: "john"}, localUser).wants(indexOfMail) {
		t.Error("a file without a match would be read")
	}

	for query, want := range map[string]string{
		"any=jane":                           "mail similar",
		"any=Jane Doe <JANE@example.org>":    "mail similar",
		"to=jane&from=@partner.example":      "mail similar",
		"to=jane&from=<>":                    "similar",
		"to=@example.org":                    "mail typo",
		"any=jnae@example.org":               "typo",
		"any=jane@partner.example":           "",
		"any=message-id=<A@b>":               "mail",
		"any=4F2A1C0: message-id=a@b":        "mail",
		"any=message-id=a@b? (by <c@d>)":     "mail",
		"any=message-id=<<a@b>>":             "mail",
		"any=Message-ID: a@b":                "mail",
		"any=msgid=<a@b>,":                   "mail",
		"any=id=a@b":                         "mail",
		"any=id=":                            "",
		"any=queued as Q1":                   "mail",
		"queue_id=q2:":                       "mail",
		"queue_id=Q":                         "",
		"message_id=Q1":                      "",
		"any=<":                              "",
		"to=john":                            "",
		"to=jane&since=2026-03-01T12:00:01Z": "",
		"to=jane&until=2026-03-01T11:59:59Z": "",
		"any= ":                              "error",
		"to=jane&limit=251":                  "error",
		"to=jane&since=today":                "error",
		"to=" + strings.Repeat("x", 1001):    "error",
	} {
		values, _ := url.ParseQuery(query)
		q, err := parseTraceQuery(values)
		m := newMatcher(q, localUser)

		var got []string
		for i, hit := range []bool{m.matches(&mail), m.matches(&typo), m.resembles(&typo) || m.resembles(&mail)} {
			if hit {
				got = append(got, []string{"mail", "typo", "similar"}[i])
			}
		}
		if err == nil && (len(got) > 0 && !m.wants(index) || m.matches(&mail) && !m.wants(indexOfMail)) {
			t.Errorf("%s: the file would be skipped", query)
		}
		if err != nil {
			got = []string{"error"}
		}
		if strings.Join(got, " ") != want {
			t.Errorf("%.50s: got %q, want %q (%v)", query, got, want, err)
		}
	}
}

func TestTraceIsCompleteSinceTheShortestRecords(t *testing.T) {
	early, late := time.Unix(1000, 0), time.Unix(2000, 0)
	trace := mergeTrace(admin.TraceQuery{Limit: 1}, service.Surveyed[traceReport]{Items: []traceReport{
		{Source: admin.TraceSource{Since: early, Bypassed: true}, Deliveries: []admin.Delivery{{At: early}}},
		{Source: admin.TraceSource{Since: late}, Deliveries: []admin.Delivery{{At: late}}},
	}})

	notes := strings.Join(trace.Notes, " ")
	if !trace.More || len(trace.Deliveries) != 1 || !trace.Deliveries[0].At.Equal(late) ||
		!strings.Contains(notes, timeText(late)) || !strings.Contains(notes, "transport map") {
		t.Errorf("got %+v", trace)
	}
}

func TestEveryPrintedIDFindsItsRecord(t *testing.T) {
	random := rand.New(rand.NewPCG(1, 2))
	parts := []string{"<", ">", "(", ")", " ", "\\", "id=", "a@b", ":", ",", "?", "\xff"}
	for range 5000 {
		field := ""
		for range random.IntN(8) {
			field += parts[random.IntN(len(parts))]
		}

		id := recent.CleanMessageID(field)
		if got := readTerm(id); !got.is(id) || !strings.Contains(id, searchText(got.text)) || id != "" && got.is("other") {
			t.Fatalf("%q is recorded as %q, which is read as %q", field, id, got)
		}
	}
}

func TestTraceSaysWhatItHasNotSeen(t *testing.T) {
	var periods []recent.Period
	for _, p := range [][2]int64{{1, 2}, {8, 10}, {3, 4}, {5, 6}, {7, 9}} {
		periods = append(periods, recent.Period{Since: time.Unix(p[0], 0), Until: time.Unix(p[1], 0)})
	}
	trace := mergeTrace(admin.TraceQuery{}, service.Surveyed[traceReport]{Items: []traceReport{
		{Gaps: mergeGaps(periods), TimedOut: time.Unix(20, 5), Unsaved: "disk full"}}})

	if !trace.TimedOut {
		t.Error("the timeout is not reported")
	}

	at := func(second int64) string { return timeText(time.Unix(second, 0)) }
	got := fmt.Sprint(trace.Warnings, trace.Notes)
	for _, want := range []string{at(7) + " to " + at(10), at(5) + " to " + at(6), at(1) + " to " + at(4),
		"reached back to " + at(21), "disk full", "otherwise complete"} {
		if !strings.Contains(got, want) {
			t.Errorf("no %q in %s", want, got)
		}
	}
}

func TestOnlyARepeatedDeliveryIsADuplicate(t *testing.T) {
	now := time.Now()
	for name, change := range map[string]func(*recent.Delivery){
		"same":          func(*recent.Delivery) {},
		"itself":        func(d *recent.Delivery) { d.At = now },
		"expired":       func(d *recent.Delivery) { d.At = d.At.Add(-duplicateWindow) },
		"deferred":      func(d *recent.Delivery) { d.Code = 452 },
		"other date":    func(d *recent.Delivery) { d.DateHash++ },
		"other user":    func(d *recent.Delivery) { d.User = "ben" },
		"other backend": func(d *recent.Delivery) { d.Backend = "be2" },
	} {
		var s Service
		first := recent.Delivery{At: now.Add(-time.Hour), Code: 250, User: "jane", Backend: "be1", MessageID: "a@b", DateHash: 1}
		change(&first)
		s.Recent.AddDelivery(first.User, first)

		list := []admin.Delivery{{At: now, Result: delivered, User: "jane", Backend: "be1", MessageID: "a@b", DateHash: 1}}
		second, _ := arrivalOf(list[0])
		known, err := s.searchEarlier(t.Context(), identity.Member{}, []arrival{second})
		markRepeats(list, known)
		if err != nil || list[0].DuplicateOf.Equal(first.At) != (name == "same") {
			t.Errorf("%s: duplicate of %v (%v)", name, list[0].DuplicateOf, err)
		}
		if text := droppedDuplicate(list, len(list)); text != "" {
			t.Errorf("%s: each delivery has its copy, but:%s", name, text)
		}
	}
}
