package fsm

import "testing"

func TestBackendZoneNeedsVersion6(t *testing.T) {
	r := newBackendRig(t)
	r.refused(PutBackend{Backend{Name: "a", Zone: "north"}}, NotRefused)
	if zone := r.backend("a").Zone; zone != "" {
		t.Errorf("zone %q was stored before version 6", zone)
	}

	r.refused(SetClusterVersion{Version6}, NotRefused)
	r.refused(PutBackend{Backend{Name: "b", Zone: "north"}}, NotRefused)
	r.rename("b", "c")
	if b, _ := restored(t, r.m).View().Backend("c"); b.Zone != "north" {
		t.Errorf("after a rename and a snapshot: %+v", b)
	}
}
