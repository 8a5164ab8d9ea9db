package fsm

// gateBackend drops the fields of later cluster versions, as a node of an earlier release does when it decodes the command.
func (m *Machine) gateBackend(b Backend) Backend {
	if m.clusterVersion < Version6 {
		b.Zone, b.Sync = "", SyncOff
	}
	if m.clusterVersion < Version8 {
		b.Policy = PairPolicy{}
	}
	return b
}
