package backends

import (
	"testing"

	"murder/cluster/service"
	"murder/fsm"
)

func TestLearnersAddNoLinesToCyrusFiles(t *testing.T) {
	read := func(role fsm.Role, authname string) ([]description, error) {
		settings := describeSettings(&Settings{}, fsm.New().View(), "be1")
		list := []description{{Node: "other", Frontend: true, Authname: authname, Settings: settings}}
		return readDescriptions(service.Reply[[]description]{Node: fsm.Node{ID: "n1", Role: role}, Out: list})
	}

	for role, isFrontend := range map[fsm.Role]bool{fsm.RoleFrontend: true, fsm.RoleAgent: false} {
		list, err := read(role, "murder")
		if err != nil || list[0].Node != "n1" || list[0].Frontend != isFrontend {
			t.Errorf("%s: got %+v, %v", role, list, err)
		}
		if ServesClients(fsm.Node{Role: role, Services: map[string]string{"imap": "n1:143"}}) != isFrontend {
			t.Errorf("%s: its services decide whether it is a frontend", role)
		}
	}
	if list, err := read(fsm.RoleFrontend, "murder\nadmins: jane"); err == nil {
		t.Errorf("accepted %+v", list)
	}
}
