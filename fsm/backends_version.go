package fsm

// gateBackend drops the fields of Version6 before that version, as a node of an earlier release does when it decodes the command.
func (m *Machine) gateBackend(b Backend) Backend {
	if m.clusterVersion < Version6 {
		b.Zone, b.Sync = "", SyncOff
	}
	return b
}
