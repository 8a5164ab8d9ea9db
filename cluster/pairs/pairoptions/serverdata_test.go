package pairoptions

import (
	"testing"

	"murder/cluster/service"
	"murder/fsm"
	"murder/internal/cyrusconf/profile"
	"murder/internal/mbox"
	"murder/internal/serverdata"
)

func TestNothingIsMergedBeforeFinalization(t *testing.T) {
	m := fsm.New()
	var reports []*report
	for _, name := range []string{"be1", "be2"} {
		reports = append(reports, &report{profile: profile.Profile{Server: name}, servers: []mbox.Server{mbox.Server(name)},
			data: serverdata.Snapshot{Server: name, Error: "unreadable"}})
	}

	for _, version := range []uint32{fsm.Version7, fsm.Version8} {
		if _, err := m.Apply(m.Index()+1, fsm.AppendBatch(nil, 0, []fsm.Envelope{{Command: fsm.SetClusterVersion{Version: version}}})); err != nil {
			t.Fatal(err)
		}
		err := merge(t.Context(), &service.Host{State: m.View}, reports, "be1", "be2")
		if attempted := err != nil; attempted != (version == fsm.Version8) {
			t.Errorf("at version %d: %v", version, err)
		}
	}
}
