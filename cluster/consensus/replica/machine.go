package replica

import "murder/fsm"

// machine is *fsm.Machine. With a field of that type, each package that uses a Replica would compile all of its generic
// tables again: see rowReader in fsm/table.go.
type machine interface {
	Apply(index uint64, entry []byte) (fsm.Applied, error)
	View() *fsm.View
	Snapshot() *fsm.Snapshot
	Index() uint64
	Clock() uint64
	ClusterVersion() uint32
	Digest() fsm.Digest
	Compared() fsm.Comparison
}
