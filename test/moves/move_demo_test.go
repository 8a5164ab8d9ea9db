//go:build !cyrus

package moves

import (
	"fmt"
	"testing"

	"murder/test/kit/mailuser"
)

func startDemoMoveSite(t *testing.T, coordinators int) *moveSite {
	net, s := claimNet(t), &moveSite{basic: true}
	args := []string{"--demo-backends", "3"}
	for i := range 3 {
		name, host := fmt.Sprint("b", i+1), net.Host(41+i)
		s.servers, s.backends = append(s.servers, name), append(s.backends, mailuser.Backend{IMAP: host + ":1143"})
		s.relays = append(s.relays, s.relay(t, fromCluster, host+":1144", host+":1143"))
		args = append(args, "--set", "backends.servers."+name+".imap=1144")
	}
	s.start(t, net, coordinators, args...)
	return s
}

func TestMoveOnDemoBackends(t *testing.T) {
	t.Parallel()
	t.Run("coordinator dies", func(t *testing.T) { t.Parallel(); testCoordinatorDies(t, startDemoMoveSite(t, 3)) })
	t.Run("no majority", func(t *testing.T) { t.Parallel(); testNoMajority(t, startDemoMoveSite(t, 3)) })
	t.Run("operator", func(t *testing.T) {
		t.Parallel()
		s := startDemoMoveSite(t, 1)
		t.Run("false OK", func(t *testing.T) { testFalseOK(t, s) })
		t.Run("undo", func(t *testing.T) { testUndo(t, s) })
		t.Run("control", func(t *testing.T) { testControl(t, s) })
	})
}
