package userstatus

import (
	"net/url"
	"strings"
	"testing"
	"time"

	"murder/cluster/admin"
	"murder/cluster/service"
	"murder/internal/mbox"
	"murder/internal/recent"
)

func TestTraceQueries(t *testing.T) {
	localUser := func(address string) (mbox.UserID, bool) {
		local, _ := splitAddress(address)
		return mbox.UserID(local), true
	}
	at := time.Date(2026, 3, 1, 12, 0, 0, 0, time.UTC)
	mail := recent.Delivery{At: at, From: "ben@partner.example", To: "Jane+lists@example.org", User: "jane", MessageID: "a@b", QueueIDs: "Q1 Q2"}
	typo := recent.Delivery{At: at, To: "jnae@example.org", User: "jnae", Unknown: true, Lookup: true}

	for query, want := range map[string]string{
		"any=jane":                           "mail similar",
		"any=Jane Doe <JANE@example.org>":    "mail similar",
		"to=jane&from=@partner.example":      "mail similar",
		"to=jane&from=<>":                    "similar",
		"to=@example.org":                    "mail typo",
		"any=jnae@example.org":               "typo",
		"any=jane@partner.example":           "",
		"any=message-id=<A@b>":               "mail",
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
