package ldap

import (
	"testing"

	"github.com/go-ldap/ldap/v3"
)

func TestPasswordID(t *testing.T) {
	for _, c := range []struct {
		has, changes string
		differs      bool
	}{
		{"pwdLastSet", "pwdLastSet", true},
		{"pwdChangedTime", "entryCSN", false},
		{"uid", "entryCSN", true},
		{"uid", "modifyTimestamp", true},
		{"pwdLastSuccess", "entryCSN", false},
		{"pwdLastSuccess", "pwdChangedTime", true},
	} {
		attributes := map[string][]string{c.has: {"1"}}
		before := passwordID(ldap.NewEntry("uid=alice", attributes))
		attributes[c.changes] = []string{"2"}
		if after := passwordID(ldap.NewEntry("uid=alice", attributes)); (after != before) != c.differs {
			t.Errorf("%+v: %d, then %d", c, before, after)
		}
	}
}
