package cluster

import "github.com/hashicorp/raft"

// snapshotFirst makes the leader send a large map to an empty node as a snapshot, which loads much faster than the
// log replays. raft sends one only if it cannot find the node's next entry (replication.go, replicateTo).
type snapshotFirst struct {
	raft.LogStore
	snapshots raft.SnapshotStore
	// leading keeps the entry visible to a follower, which looks up entries that it receives twice (raft.go, appendEntries).
	leading func() bool
}

func (s snapshotFirst) GetLog(index uint64, log *raft.Log) error {
	if index == 1 && s.leading() && s.large() {
		return raft.ErrLogNotFound
	}
	return s.LogStore.GetLog(index, log)
}

func (s snapshotFirst) large() bool {
	const largeSnapshot = 1 << 20 // bytes

	list, err := s.snapshots.List()
	return err == nil && len(list) > 0 && list[0].Size > largeSnapshot
}
