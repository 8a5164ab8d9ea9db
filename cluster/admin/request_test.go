package admin

import (
	"net/http"
	"strings"
	"testing"
)

// What a newer tool adds to a request is no fault, unless the tool says that it matters.
func TestFieldsOfTomorrow(t *testing.T) {
	t.Parallel()
	for body, want := range map[string]string{
		``:                               "",
		`{"to":"c2"}`:                    "",
		`{"to":"c2","gently":true}`:      "",
		`{"to":"c2","essential":["to"]}`: "",
		`{"to":"c2","gently":true,"essential":["gently"]}`: `the request needs "gently", which this node does not support`,
		`{"to":2}`:  "invalid request",
		`{"to":"c2`: "invalid request",
	} {
		r, err := http.NewRequestWithContext(t.Context(), http.MethodPost, "http://murder/", strings.NewReader(body))
		if err != nil {
			t.Fatal(err)
		}
		var q TransferRequest
		err = read(r, &q)
		if (err == nil) != (want == "") || err != nil && !strings.Contains(err.Error(), want) {
			t.Errorf("%s: %v, want %q", body, err, want)
		}
		if err == nil && body != "" && q.To != "c2" {
			t.Errorf("%s: to %q", body, q.To)
		}
	}
}
