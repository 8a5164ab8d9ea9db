package relay

import (
	"strings"
	"testing"
	"time"

	"murder/fsm"
	"murder/internal/mbox"
)

func TestLinesWhenOnlySomePairsHaveAgents(t *testing.T) {
	m := fsm.New()
	for _, node := range []fsm.Node{
		{ID: "c1", Role: fsm.RoleCoordinator, Services: map[string]string{"csync": "c1.example.org:2005"}},
		{ID: "a1", Role: fsm.RoleAgent, Services: map[string]string{"csync": "127.0.0.1:2006"}},
	} {
		node.Address, node.State, node.MinCluster, node.MaxCluster = node.ID+":7401", fsm.NodeActive, 1, fsm.Version5
		_, err := m.Apply(m.Index()+1, fsm.AppendBatch(nil, 0, []fsm.Envelope{{Command: fsm.RegisterNode{Node: node}}}))
		noError(t, err)
	}
	s := &Service{cfg: Config{Port: func(mbox.Server) int { return 2005 }, Timeout: func() time.Duration { return time.Minute }}}

	for agentless, want := range map[bool]string{false: "127.0.0.1\nsync_port: 2006", true: "c1.example.org\nsync_port: 2005"} {
		if l := s.lines(m.View(), "", "be1", "be2", agentless); !strings.Contains(l.ImapdConf, want) || (l.Sysctl != "") != agentless {
			t.Errorf("agentless %t:\n%s", agentless, l)
		}
	}
}
