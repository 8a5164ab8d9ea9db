package userstatus

import (
	"encoding/json"
	"errors"
	"net/url"
	"strings"
	"testing"

	"murder/cluster/admin"
	"murder/test/kit/seed"
)

func FuzzTraceQuery(f *testing.F) {
	seed.Corpus(f, 100, "&=%+-:09TZ", "any=a&limit=250", "message_id=%3Ca%3E&queue_id=B&from=c&limit=1",
		"to=+a&since=2026-03-01T14:30:00Z&until=2026-03-01T16:30:00%2B01:00", "to="+strings.Repeat("a", maxTerm),
		"to=a&since=2026-03-01T14:30:00%2B24:00")

	f.Fuzz(func(t *testing.T, data []byte) {
		values, _ := url.ParseQuery(string(data)) // as in URL.Query
		q, err := parseTraceQuery(values)
		if err != nil {
			if refusal, ok := errors.AsType[*admin.Error](err); !ok || refusal.Code != 400 {
				t.Fatalf("not a client error: %v", err)
			}
			return
		}

		inRange := q.Limit >= 1 && q.Limit <= maxTraced && len(q.To) <= maxTerm
		if !inRange || q.To != strings.TrimSpace(values.Get("to")) {
			t.Errorf("got %+v", q)
		}
		if _, err := json.Marshal(q); err != nil {
			t.Errorf("the query cannot be sent to other nodes: %v", err)
		}
	})
}
