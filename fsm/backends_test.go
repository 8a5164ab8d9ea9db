package fsm

import (
	"fmt"
	"math/rand/v2"
	"slices"
	"testing"

	"murder/internal/mbox"
)

var sampleBackend = Backend{Name: "b.example", FormerNames: []mbox.Server{"a.example"}, Host: "192.0.2.9",
	Ports: BackendPorts{1143, 24, 1110, 2000, 1119, 8443}, TLS: "starttls", Certificates: []string{"\x30\x82"}, Weight: 3, Drain: true, Pending: true,
	Login: BackendLogin{"b", "octet", "new", "old", 3600, 1700000000, true}, Index: 12,
	ReplicaOf: "c.example", Fence: Returned, FencedAt: 1700000100, Successor: "d.example"}

func newBackendRig(t testing.TB) *rig {
	r := newRig(t)
	r.refused(SetClusterVersion{3}, NotRefused)
	r.refused(PutBackend{Backend{Name: "a"}}, RefusedNotYet)
	r.refused(SetClusterVersion{4}, NotRefused)
	return r
}

func (r *rig) backend(name mbox.Server) Backend {
	b, _ := r.m.View().Backend(name)
	return b
}

func (r *rig) rename(from, to mbox.Server) Result {
	b := r.backend(from)
	c := RenameBackend{Old: from, OldIndex: b.Index}
	b.FormerNames = append(slices.DeleteFunc(slices.Clone(b.FormerNames), func(s mbox.Server) bool { return s == to }), from)
	b.Name, b.Index = to, r.backend(to).Index
	c.Backend = b
	return r.do(c)
}

func TestPutAndRemoveBackend(t *testing.T) {
	r := newBackendRig(t)
	a := Backend{Name: "a", FormerNames: []mbox.Server{"was"}, Login: BackendLogin{Authname: "login"}}
	r.refused(PutBackend{a}, NotRefused)
	r.refused(PutBackend{a}, RefusedChanged)
	r.write(activate("user.u", "held!p", acl, by("1", "held")))
	for _, b := range []Backend{{Name: "was"}, {Name: "b", Login: a.Login}, {Name: "b", FormerNames: a.FormerNames},
		{Name: "b", FormerNames: []mbox.Server{"a"}}, {Name: "b", FormerNames: []mbox.Server{"held"}}} {
		r.refused(PutBackend{b}, RefusedDuplicate)
	}
	r.refused(PutBackend{Backend{Name: "b", Host: string(make([]byte, maxBackendSize))}}, RefusedFull)
	v := restored(t, r.m).View()
	if b, _ := v.BackendByAuthname("login"); b.Name != "a" || v.CurrentName("was") != "a" {
		t.Errorf("after a restore: %+v, %s", b, v.CurrentName("was"))
	}

	r.write(reserve("user.v", "a!p", by("2", "a")))
	remove := RemoveBackend{"a", r.backend("a").Index}
	r.refused(remove, RefusedChanged)
	r.write(mbox.Write{Kind: mbox.Delete, Name: "user.v", By: by("2", "a")})
	r.do(SetSetting{Key: SettingBackend + "a", Value: "5"})
	r.refused(remove, NotRefused)
	v = r.m.View()
	if _, ok := v.BackendByAuthname("login"); ok || v.CurrentName("was") != "was" || len(v.Backends(0)) > 0 {
		t.Error("something is left of a removed backend")
	}
}

func TestUseBackendPassword(t *testing.T) {
	for grace, validUntil := range map[int64]int64{0: 0, 60: 1060} {
		r := newBackendRig(t)
		r.do(PutBackend{Backend{Name: "a", Login: BackendLogin{Verifier: "new", OldVerifier: "old", Grace: grace}}})
		r.refused(UseBackendPassword{"a", "other", 900}, RefusedUnknown)
		r.refused(UseBackendPassword{"a", "old", 900}, NotRefused)
		if l := r.backend("a").Login; !l.Used || !l.OldValid(1<<40) {
			t.Errorf("after the old password: %+v", l)
		}
		r.do(UseBackendPassword{"a", "new", 1000})
		r.do(UseBackendPassword{"a", "new", 1030})
		if l := r.backend("a").Login; l.OldValid(validUntil) || l.OldValid(validUntil-1) != (grace > 0) {
			t.Errorf("after the new password: %+v", l)
		}
	}
}

// The backend has pushed under its new name, and an operator has decided one conflict, before the rename.
func TestRenameBackend(t *testing.T) {
	r := newBackendRig(t)
	for _, name := range []mbox.Name{"user.claimed", "user.decided", "user.moving", "user.left"} {
		r.write(activate(name, "old!p", acl, by("1", "old")))
	}
	r.write(activate("user.claimed", "new!p", acl, by("2", "new", mbox.Sync)))
	r.write(activate("user.decided", "new!p", acl, by("2", "new", mbox.Takeover)))
	r.write(mbox.Write{Kind: mbox.Deactivate, Name: "user.moving", Location: "old!p", By: by("3", "old")})
	r.write(activate("user.left", "older!p", acl, by("4", "older", mbox.Takeover)))
	if got := r.rename("old", "new"); got.Refusal != NotRefused {
		t.Fatal(got)
	}
	v := restored(t, r.m).View()
	if hold, _ := v.Transfer("user.moving"); hold.Location != "new!p" || v.Server("new").Active != 2 || v.Server("older").Active != 1 {
		t.Errorf("hold %+v, servers %+v", hold, v.servers)
	}
	if v.conflicts.Len() > 0 || v.departures.Len() != 1 || !v.Leftover("user.left", "new") {
		t.Errorf("conflicts %v, leftovers %+v", v.conflicts.Keys(), slices.Collect(v.Departures))
	}
	// Cyrus omits the partition in a rename.
	if r.write(reserve("user.late", "old", by("5", "old"))); r.get("user.late").Location != "new" {
		t.Errorf("written under the former name: %+v", r.get("user.late"))
	}
	if got := r.write(mbox.Write{Kind: mbox.Delete, Name: "user.claimed", By: by("5", "old")}); got != mbox.Done {
		t.Errorf("DELETE under the former name: %v", got)
	}
}

// Whatever is renamed, nothing names a former server, the holder's copy is no leftover, and a snapshot restores it all.
func TestRandomRenames(t *testing.T) {
	for seed := range uint64(30) {
		random, r := rand.New(rand.NewPCG(seed, 0)), newBackendRig(t)
		server := func() mbox.Server { return mbox.Server(fmt.Sprint("s", random.IntN(6))) }
		for range 150 {
			s := server()
			if random.IntN(25) == 0 {
				before := r.m.View().Len()
				if r.rename(s, server()); r.m.View().Len() != before {
					t.Fatalf("seed %d: a rename changed the number of records", seed)
				}
				continue
			}
			r.write(mbox.Write{Kind: []mbox.Kind{mbox.Reserve, mbox.Activate, mbox.Activate, mbox.Deactivate, mbox.Delete}[random.IntN(5)],
				Name: mbox.Name(fmt.Sprint("user.u", random.IntN(12))), Location: mbox.At(s, "p"), ACL: acl, By: by(string(s), s)})
		}
		wantSame(t, r.m, restored(t, r.m))
		v := r.m.View()
		v.Ascend("", func(e mbox.Entry) bool {
			s := e.Location.Server()
			_, leftover := v.departures.Get(departureKey(e.Name, s))
			if v.CurrentName(s) != s || leftover && e.State == mbox.Active {
				t.Errorf("seed %d: %+v is on a former name, or a leftover (%v)", seed, e, leftover)
			}
			return true
		})
		for c := range v.Conflicts {
			if c.Holder == c.Claimant || v.CurrentName(c.Claimant) != c.Claimant {
				t.Errorf("seed %d: %+v", seed, c)
			}
		}
	}
}

func BenchmarkRenameBackend(b *testing.B) {
	m := fill(b, 1_000_000, false)
	r := &rig{t: b, m: m, clock: m.Clock()}
	r.do(SetClusterVersion{4})
	first := m.View().servers[0]
	from, to := first.Server, mbox.Server("renamed")
	for b.Loop() {
		r.rename(from, to)
		from, to = to, from
	}
	b.ReportMetric(float64(b.Elapsed())/float64(b.N*first.Active), "ns/mailbox")
}
