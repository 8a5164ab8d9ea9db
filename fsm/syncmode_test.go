package fsm

import (
	"testing"

	"murder/internal/mbox"
)

func TestSyncMode(t *testing.T) {
	r := newBackendRig(t)
	r.refused(PutBackend{Backend{Name: "early", Sync: SyncRequire}}, NotRefused)
	r.refused(SetClusterVersion{Version6}, NotRefused)
	r.refused(PutBackend{Backend{Name: "a", Sync: SyncRequire}}, NotRefused)
	r.refused(PutBackend{Backend{Name: "ar", ReplicaOf: "a", Zone: "north", Sync: SyncPrefer}}, NotRefused)

	v := restored(t, r.m).View()
	got := [...]SyncMode{v.SyncMode("early"), v.SyncMode("a"), v.SyncMode("ar"), v.SyncMode("unknown")}
	if want := [...]SyncMode{SyncOff, SyncRequire, SyncRequire, SyncOff}; got != want {
		t.Errorf("got %q, want %q", got, want)
	}
}

func TestPairPolicyIsStoredFromVersion8(t *testing.T) {
	r := newBackendRig(t)
	policy := PairPolicy{SyncChosen: true, DefaultFailover: true}
	r.refused(SetClusterVersion{Version7}, NotRefused)
	r.refused(PutBackend{Backend{Name: "early", Policy: policy}}, NotRefused)
	r.refused(SetClusterVersion{Version8}, NotRefused)
	r.refused(PutBackend{Backend{Name: "late", Policy: policy}}, NotRefused)

	v := restored(t, r.m).View()
	for name, want := range map[mbox.Server]PairPolicy{"early": {}, "late": policy} {
		if b, _ := v.Backend(name); b.Policy != want {
			t.Errorf("%s has %+v, want %+v", name, b.Policy, want)
		}
	}
}

func TestOffAtVersion7OutlastsTheFinalization(t *testing.T) {
	r := newBackendRig(t)
	r.refused(SetClusterVersion{Version7}, NotRefused)
	r.refused(PutBackend{Backend{Name: "failed", Fence: Fenced, Successor: "successor"}}, NotRefused)
	pending := map[mbox.Server]bool{"unchosen": true, "chosen": false, "renamed": false, "switched": false, "successor": false}
	for name := range pending {
		r.refused(PutBackend{Backend{Name: name, FormerNames: []mbox.Server{"old-" + name}}}, NotRefused)
		r.refused(PutBackend{Backend{Name: name + "-replica", ReplicaOf: name}}, NotRefused)
	}
	for _, name := range []string{"chosen", "old-renamed", "switched-replica", "failed", "removed"} {
		r.refused(SetSetting{Key: SettingSyncOff + name, Value: "chosen"}, NotRefused)
	}

	for _, version := range []uint32{Version7, Version8} {
		r.refused(SetClusterVersion{version}, NotRefused)
		v := restored(t, r.m).View()
		for name, want := range pending {
			if got := v.SyncPending(name); got != want {
				t.Errorf("version %d: %s waits for the default: %v", version, name, got)
			}
		}
		if noted := v.Setting(SettingSyncOff+"chosen") != ""; noted != (version == Version7) {
			t.Errorf("version %d: the setting exists: %v", version, noted)
		}
	}
}
