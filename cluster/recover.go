package cluster

import (
	"cmp"
	"errors"
	"fmt"
	"path/filepath"
	"strconv"

	"github.com/hashicorp/raft"

	"murder/cluster/consensus/replica"
	"murder/cluster/consensus/storage"
	"murder/cluster/peer/identity"
	"murder/cluster/peer/transport"
)

// recoveredFile marks a data directory that Recover has changed, until the node has told the map.
const recoveredFile = "recovered"

// Survivor describes the state in the data directory of a stopped coordinator. With a lost quorum, the
// one that is further than the others has what they have.
type Survivor struct {
	ClusterID     string `json:"cluster_id"`
	NodeID        string `json:"node_id"`
	Term          uint64 `json:"term"`       // of the last entry
	LastIndex     uint64 `json:"last_index"` // of the log or the snapshot
	SnapshotIndex uint64 `json:"snapshot_index"`
	Epoch         uint64 `json:"epoch"`              // how often the cluster has been recovered before
	Diverged      bool   `json:"diverged,omitempty"` // a majority of the voters had another copy
}

// Further reports whether s may have something that o lacks, or, as far, a copy that nobody has found wrong.
func (s Survivor) Further(o Survivor) bool {
	if c := cmp.Or(cmp.Compare(s.Epoch, o.Epoch), cmp.Compare(s.Term, o.Term), cmp.Compare(s.LastIndex, o.LastIndex)); c != 0 {
		return c > 0
	}
	return o.Diverged && !s.Diverged
}

// Inspect reads the data directory of a stopped coordinator.
func Inspect(cfg Config) (Survivor, error) {
	_, s, st, err := openSurvivor(&cfg)
	if err != nil {
		return s, err
	}
	return s, st.Close()
}

func openSurvivor(cfg *Config) (*identity.Identity, Survivor, *storage.Stores, error) {
	var s Survivor
	id, err := identity.Read(cfg.DataDir)
	switch {
	case err != nil:
		return nil, s, nil, err
	case id == nil:
		return nil, s, nil, fmt.Errorf("data directory %s holds no membership", cfg.DataDir)
	case id.Role != identity.Coordinator:
		return nil, s, nil, fmt.Errorf("data directory %s belongs to a %s: only a coordinator keeps the log", cfg.DataDir, id.Role)
	}
	setDefault(&cfg.NodeID, id.NodeID)
	setDefault(&cfg.Role, identity.Coordinator)
	setDefault(&cfg.Listen, "127.0.0.1:0")
	if err := cfg.complete(); err != nil {
		return nil, s, nil, err
	}
	if err := id.Check(cfg.DataDir, cfg.NodeID, cfg.Role); err != nil {
		return nil, s, nil, err
	}
	if err := cfg.dataDir().CheckLogFile(); err != nil {
		return nil, s, nil, err
	}
	st, err := storage.Open(cfg.dataDir(), true, nil)
	if err != nil {
		return nil, s, nil, err
	}
	s.ClusterID, s.NodeID, s.Epoch = id.ClusterID, id.NodeID, id.Epoch
	if err := s.read(st); err != nil {
		return nil, s, nil, errors.Join(err, st.Close())
	}
	s.Diverged = id.Judged(s.SnapshotIndex)
	return id, s, st, nil
}

func (s *Survivor) read(st *storage.Stores) error {
	snapshots, err := st.Snapshots.List()
	if err != nil {
		return err
	}
	if len(snapshots) > 0 {
		s.SnapshotIndex, s.LastIndex, s.Term = snapshots[0].Index, snapshots[0].Index, snapshots[0].Term
	}
	last, err := st.Log.LastIndex()
	if err != nil || last <= s.LastIndex {
		return err
	}
	var entry raft.Log
	if err := st.Log.GetLog(last, &entry); err != nil {
		return err
	}
	s.LastIndex, s.Term = last, entry.Term
	return nil
}

// Recover makes a stopped coordinator the only voter of its cluster, for a quorum that is lost for
// good. Entries that were not committed may become so. The other coordinators must not be started
// with their old data again: empty them and join them anew. The frontends come back by themselves.
func Recover(cfg Config) (Survivor, error) {
	id, s, st, err := openSurvivor(&cfg)
	if err != nil {
		return s, err
	}
	defer st.Close()
	addr := cfg.Advertise
	if addr == "" {
		addr = cfg.Listen
	}
	if addr, err = transport.Advertised(addr, addr); err != nil {
		return s, err
	}
	if err := refuseRecoveryOfClone(cfg, id, addr); err != nil {
		return s, err
	}
	// The epoch comes first, so that no old majority is followed even if it is there already, then the
	// mark: without it the node would call the lost ones back.
	id.Epoch++
	id.RecoveredAt = s.LastIndex
	id.Diverged, id.DivergedAt = false, 0 // there is no other copy any more that it could differ from,
	id.Damaged, id.CloneOf = "", ""       // nor one to begin anew with
	if err := id.Write(cfg.DataDir); err != nil {
		return s, err
	}
	if err := identity.WriteFile(filepath.Join(cfg.DataDir, recoveredFile), []byte(strconv.FormatUint(s.LastIndex, 10)+"\n"), 0o644); err != nil {
		return s, err
	}
	_, trans := raft.NewInmemTransport(raft.ServerAddress(addr)) // only asked how it encodes addresses
	replica := replica.New(cfg.Logger, cfg.hooks.exit)
	err = raft.RecoverCluster(cfg.raftConfig(), replica, st.Log, st.Stable, st.Snapshots, trans,
		raft.Configuration{Servers: []raft.Server{{Suffrage: raft.Voter, ID: raft.ServerID(cfg.NodeID), Address: raft.ServerAddress(addr)}}})
	if err != nil {
		return s, fmt.Errorf("recovering: %w", err)
	}
	if epoch := epochOf(replica.View()) + 1; epoch > id.Epoch { // it had not heard of an earlier recovery
		id.Epoch = epoch
		return s, id.Write(cfg.DataDir)
	}
	return s, nil
}
