package settings

import (
	"bytes"
	"testing"

	"murder/cluster/service"
	"murder/internal/config"
)

func TestPrivateValuesAreComparedBlindly(t *testing.T) {
	valuesOf := func(s *Service) []value {
		values, err := s.values()
		if err != nil {
			t.Fatal(err)
		}
		return values
	}
	var nodes []*Service
	var all []value
	for _, n := range [][2]string{{"f1", "old"}, {"f2", "new"}, {"f3", "new"}, {"restarted", "new"}, {"hung", "new"}} {
		s := &Service{host: &service.Host{ID: n[0]}, blinder: newBlinder(), shared: func() []config.Shared {
			return []config.Shared{{Key: "users.file", Value: n[1], Private: true}}
		}}
		nodes, all = append(nodes, s), append(all, valuesOf(s)...)
	}
	if all[1].Text != "" || bytes.Equal(all[1].Blinded, all[2].Blinded) {
		t.Fatal("what a node sends can be computed from the value alone")
	}

	nodes[3].blinder = newBlinder()
	responses := map[string][][]byte{}
	for _, s := range nodes[:4] {
		points, err := s.blinder.blindAgain(valuesOf(s), all)
		if err != nil {
			t.Fatal(err)
		}
		responses[s.host.ID] = points
	}

	found := findings(all, pairUp(all, responses))
	if len(found) != 1 || found[0].Detail != "differs between nodes: version 1 on f2, f3; version 2 on f1" {
		t.Errorf("got %+v", found)
	}
}
