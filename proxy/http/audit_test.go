package http

import (
	"encoding/json"
	"math/rand/v2"
	"slices"
	"testing"
)

func TestNamedOwners(t *testing.T) {
	for path, want := range map[string]string{
		"/dav/calendars/user/jane/Default/a.ics": "jane", "/dav/calendars//u///jane/": "jane", "/dav/addressbooks/zzzz/jane/Default": "jane",
		"/dav/calendars/user/bob/jane.doe@b.test.Default/a.ics": "jane.doe@b.test", "/dav/calendars/jane.Default/": "jane",
		"/dav/drive/user/jane/x": "jane", "/jmap/download/jane/G1/x": "jane",
	} {
		if _, owners := namedOwners(path); !slices.Contains(owners, want) {
			t.Errorf("%s names %q, want %s", path, owners, want)
		}
	}
	for _, path := range []string{"/", "/jmap/", "/dav", "/dav/principals/user/jane/"} {
		if _, owners := namedOwners(path); slices.ContainsFunc(owners, func(o string) bool { return o != "" }) {
			t.Errorf("%s names %q", path, owners)
		}
	}
}

// An account is found however the request is cut off behind it, and whatever text precedes it.
func TestJMAPAccounts(t *testing.T) {
	r, parts := rand.New(rand.NewPCG(1, 2)), []string{`"`, `\`, "accountId", ":", "{", "]", "ü", "\x00"}
	for range 2000 {
		var noise string
		for range r.IntN(6) {
			noise += parts[r.IntN(len(parts))]
		}
		quoted, _ := json.Marshal(noise)
		head := `{"methodCalls": [["Core/echo", {"x": ` + string(quoted) + `, "x": 1}, "0"], ["Email/copy", {"fromAccount\u0049d": "jane"`
		tail := `, "accountId": "bob"}, "1"]]}`
		if got := jmapAccounts([]byte(head + tail[:r.IntN(len(tail))])); !slices.Contains(got, "jane") {
			t.Fatalf("%s names %q", head, got)
		}
	}
}
