package fsm

import (
	"slices"
	"testing"

	"murder/internal/mbox"
)

func TestLockFollowsRename(t *testing.T) {
	const (
		jane, joe = "example.org!user.jane^doe", "example.org!user.joe"
		at, acl   = "be1!default", "jane.doe@example.org\tlrswipkxtecda\t"
	)
	session, other, push, oldMaster := by("s", "be1"), by("t", "be1"), by("p", "be1", mbox.Sync), by("", "be1", mbox.Permissive)
	rename := func(from, to mbox.Name, s mbox.Session) []mbox.Write {
		return []mbox.Write{remove(from, s), reserve(to, at, s), activate(to, at, acl, s)}
	}

	for name, c := range map[string]struct {
		version uint32
		writes  []mbox.Write
		follows bool
	}{
		"rename":                {Version6, rename(jane, joe, session), true},
		"at the old master":     {Version6, rename(jane, joe, oldMaster), true},
		"released version":      {Version5, rename(jane, joe, session), false},
		"folder":                {Version6, rename(jane+".a", joe, session), false},
		"delayed delete":        {Version6, rename(jane, "example.org!DELETED.user.jane^doe.5F", session), false},
		"push":                  {Version6, []mbox.Write{remove(jane, push), activate(joe, at, acl, push)}, false},
		"new user":              {Version6, []mbox.Write{remove(jane, session), reserve(joe, at, other)}, false},
		"old master's new user": {Version6, []mbox.Write{remove(jane, oldMaster), activate(joe, at, "joe@example.org\tlr\t"+acl, oldMaster)}, false},
		"move":                  {Version6, []mbox.Write{deactivate(jane, at, session), activate(jane, "be2!default", acl, by("u", "be2"))}, false},
		"name in use":           {Version6, append([]mbox.Write{activate(joe, "be2!default", acl, by("u", "be2"))}, rename(jane, joe, session)...), false},
	} {
		r := newRig(t)
		r.refused(SetClusterVersion{c.version}, NotRefused)
		r.write(activate(jane, at, acl, other))
		r.write(activate(jane+".a", at, acl, other))
		want := []UserLock{{User: "jane.doe@example.org", Reason: "phished"}}
		r.refused(LockUser{want[0]}, NotRefused)

		for _, w := range c.writes {
			r.write(w)
		}

		if c.follows {
			want = append(want, UserLock{User: "joe@example.org", Reason: "phished"})
		}
		if got := slices.Collect(r.m.View().UserLocks); !slices.Equal(got, want) {
			t.Errorf("%s: the locks are %v", name, got)
		}
	}
}
