package operator

import (
	"strings"
	"testing"
	"time"

	"murder/cluster/admin"
)

// The authority is a matter for an operator a year before its end, and while it is half replaced.
func TestFindingsOfKeys(t *testing.T) {
	t.Parallel()
	now := time.Now()
	day := 24 * time.Hour
	for _, c := range []struct {
		keys admin.Keys
		want string
	}{
		{admin.Keys{Expires: now.Add(366 * day)}, ""},
		{admin.Keys{Expires: now.Add(364*day + time.Hour)}, "expires in 364 days"},
		{admin.Keys{Expires: now.Add(-day)}, "expired on"},
		{admin.Keys{Expires: now.Add(3650 * day), Step: "use", Waits: []admin.KeysWait{{Node: "f1", Why: "does not answer: refused"}}}, `step "use": waiting for f1 (does not answer: refused)`},
	} {
		f := finder{now: now}
		f.keys(&c.keys)
		switch {
		case c.want == "" && len(f.list) == 0:
		case c.want == "", len(f.list) != 1, !strings.Contains(f.list[0].Detail, c.want), f.list[0].Next != "murderctl cluster rotate-keys":
			t.Errorf("%+v: %+v", c.keys, f.list)
		}
	}
}
