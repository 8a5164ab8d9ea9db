package cluster

import (
	"fmt"
	"time"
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
