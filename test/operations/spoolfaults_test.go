//go:build cyrus || sim

package operations

import (
	"slices"
	"strings"

	"murder/cluster/admin"
	"murder/test/cyrus"
)

// spoolRepairs has the advice that ends each fault.
var spoolRepairs = map[cyrus.SpoolState]string{
	cyrus.SpoolFull:     "free space on partition default",
	cyrus.SpoolReadOnly: "remount partition default",
	cyrus.SpoolGone:     " mount partition default",
}

func (s *site) spoolState(n *server) cyrus.SpoolState {
	if fault := s.faults[n.Name]; fault != nil && fault[0] == "spool" {
		return cyrus.SpoolState(fault[2])
	}
	return cyrus.SpoolWorking
}

// repairSpool ends a spool's fault if a finding has the right advice. For a lost spool, the operator prefers a failover.
func (s *site) repairSpool(f admin.Finding) {
	n := s.server(f.Subject)
	if n == nil {
		return
	}
	state := s.spoolState(n)
	failsOver := func(step admin.Step) bool { return strings.HasPrefix(step.Command, "murderctl backend fail-over") }
	if state == cyrus.SpoolWorking || state == cyrus.SpoolGone && slices.ContainsFunc(f.Steps, failsOver) {
		return
	}
	if strings.Contains(f.Next, spoolRepairs[state]) {
		s.repairHost(n.Name)
	}
}

// replaceSpool gives a server that has failed over empty partitions. It keeps its configdirectory.
func (s *site) replaceSpool(n *server) {
	if failedOver, _ := s.role(n); !failedOver {
		return
	}
	s.kill(n)
	s.replaceDisk(n, n.eraseSpool)
	n.newSpool = true
}
