package fsm

import (
	"fmt"
	"slices"
	"strings"
	"testing"

	"murder/test/kit/seed"
)

func rigAtVersion8(t *testing.T) *rig {
	if MaxVersion < Version8 {
		t.Skip("built as the previous release")
	}
	r := newRig(t)
	r.refused(SetClusterVersion{Version8}, NotRefused)
	return r
}

func put(user, id string, state CredentialState) PutCredentials {
	return PutCredentials{[]Credential{{User: user, ID: id, State: state}}}
}

func TestCredentialsNeedVersion8(t *testing.T) {
	r := newRig(t)
	r.refused(SetClusterVersion{Version7}, NotRefused)
	r.refused(put("jane", "a", CredentialRemoved), RefusedNotYet)
}

func TestCredentialsAgainstAModel(t *testing.T) {
	r, rnd := rigAtVersion8(t), seed.Rand(t)
	users, ids := []string{"jane", "jane.doe", "janet"}, []string{"a", "b", "c"}
	subjectOf, revoked := map[string]string{}, map[[2]string]CredentialState{}
	free := func(user, id string) bool {
		taken := slices.ContainsFunc(users, func(u string) bool { return subjectOf[u] == id })
		return subjectOf[user] == id || subjectOf[user] == "" && !taken
	}

	for step := range 2000 {
		user, id, state := oneOf(rnd, users...), oneOf(rnd, ids...), CredentialState(rnd.IntN(4))
		want := NotRefused
		switch {
		case state == CredentialBound && free(user, id):
			subjectOf[user] = id
		case state == CredentialBound:
			want = RefusedChanged
		case state != CredentialCleared:
			revoked[[2]string{user, id}] = state
		case rnd.IntN(2) == 0:
			id, subjectOf[user] = "", ""
		default:
			delete(revoked, [2]string{user, id})
		}
		r.refused(put(strings.ReplaceAll(user, ".", oneOf(rnd, ".", "^")), id, state), want)
		if step%200 == 0 {
			r.m = r.reloaded()
		}

		v := r.m.View()
		for _, user := range users {
			got := map[string]CredentialState{}
			for _, c := range v.Revocations(user) {
				got[c.ID] = c.State
			}
			for _, id := range ids {
				if v.MayBind(user, id) != free(user, id) || v.Bound(user) != (subjectOf[user] != "") || got[id] != revoked[[2]string{user, id}] {
					t.Fatalf("step %d, %s and %s: the table is %v, want %v and %v", step, user, id, slices.Collect(v.Credentials), subjectOf, revoked)
				}
			}
		}
	}
}

func TestCredentialsAreBounded(t *testing.T) {
	r := rigAtVersion8(t)
	long := strings.Repeat("x", 1000)
	for _, c := range []PutCredentials{put("", "a", CredentialRemoved), put(long, "a", CredentialRemoved), put("jane", long, CredentialBound),
		put("jane\x00a", "a", CredentialBound), put("jane", "", CredentialRemoved), put("jane", "a", 9)} {
		r.refused(c, RefusedUnknown)
	}
	r.refused(PutCredentials{make([]Credential, MaxCredentialRows+1)}, RefusedFull)

	r.refused(put("jane", "subject", CredentialBound), NotRefused)
	r.refused(put("jane", "oldest", CredentialRemoved), NotRefused)
	for i := range maxRevocations - 1 { // only the index counts, and filling the table takes seconds
		r.m.revocations.Set(indexKey{n: r.index + 1, t: fmt.Sprintf("%07d", i)})
	}
	r.refused(put("jane", "newest", CredentialRemoved), NotRefused)

	v := r.m.View()
	if got := v.Revocations("jane"); len(got) != 1 || got[0].ID != "newest" || !v.Bound("jane") || v.LastRevocation() != r.index {
		t.Errorf("a full table keeps %v", slices.Collect(v.Credentials))
	}
}
