package cluster

import (
	"errors"
	"fmt"
	"time"

	"murder/cluster/admin"
	"murder/fsm"
)

// VersionError says that this binary must not take part: the cluster speaks another version. The process
// ends with ExitVersion, and starting it again does not help.
type VersionError struct {
	Node, Binary string
	Cluster      uint32 // what the cluster speaks
}

func (e *VersionError) Error() string {
	advice := "install that version or a newer one"
	if e.Cluster < minCluster {
		advice = "upgrade the cluster by one version at a time"
	}
	return fmt.Sprintf("node %s runs version %s, which supports cluster versions %d to %d, but the cluster is at %d: %s",
		e.Node, e.Binary, minCluster, maxCluster, e.Cluster, advice)
}

// checkVersion compares what the cluster speaks with what this binary can.
func (c *Config) checkVersion(cluster uint32) error {
	if cluster >= minCluster && cluster <= maxCluster {
		return nil
	}
	return &VersionError{Node: c.NodeID, Binary: c.BinaryVersion, Cluster: cluster}
}

// CheckServing says why a member must not serve yet, if its cluster is below fsm.VersionServing. A node that merely replays
// the log of a newer cluster passes.
func CheckServing(n *Node) error {
	e, v := n.engine.Load(), n.State()
	if e == nil || max(v.ClusterVersion(), e.startVersion) >= fsm.VersionServing {
		return nil
	}
	if !n.Synced() {
		return errors.New("this node's map is not complete yet: see murderctl node list")
	}

	var old []string
	for rec := range v.Nodes {
		if rec.MaxCluster < fsm.VersionServing {
			old = append(old, rec.ID)
		}
	}
	advice := "run murderctl cluster finalize --yes"
	if len(old) > 0 {
		advice = fmt.Sprintf("start %s with this release, or remove lost nodes with murderctl node remove", admin.Few(old))
	}
	return fmt.Errorf("this release serves from cluster version %d, and the cluster is at %d: %s", fsm.VersionServing, v.ClusterVersion(), advice)
}

// autoFinalize reads Config.AutoFinalize; a negative duration is never.
func (c *Config) autoFinalize() (time.Duration, error) {
	switch c.AutoFinalize {
	case "":
		return 24 * time.Hour, nil
	case "now":
		return 0, nil
	case "never":
		return -1, nil
	}
	d, err := time.ParseDuration(c.AutoFinalize)
	if err != nil || d < 0 {
		return 0, fmt.Errorf("auto_finalize %q: want a duration such as 24h, now or never", c.AutoFinalize)
	}
	return d, nil
}
