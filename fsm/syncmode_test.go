package fsm

import "testing"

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
