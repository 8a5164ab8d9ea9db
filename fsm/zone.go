package fsm

// gateZone drops a backend's zone before Version6, as a node of an earlier release does when it decodes the command.
func (m *Machine) gateZone(b Backend) Backend {
	if m.clusterVersion < Version6 {
		b.Zone = ""
	}
	return b
}
