package hosts

import (
	"math/rand/v2"
	"os/exec"
	"strings"

	"murder/test/kit/harness"
)

// Separate kills the nodes of a cluster, and gives each a host with its name and address. The caller starts them again.
func Separate(c *harness.Cluster, rnd *rand.Rand) (*Network, error) {
	addrs := map[string]string{}
	for _, id := range c.Nodes() {
		addrs[id], _, _ = strings.Cut(c.Addr(id, "cluster"), ":")
		if err := c.Kill(id); err != nil {
			return nil, err
		}
	}

	n, err := New(strings.TrimSuffix(addrs["c1"], ".1"), rnd)
	if err != nil {
		return nil, err
	}
	for id, addr := range addrs {
		if err := n.Add(id, addr); err != nil {
			n.Close()
			return nil, err
		}
	}

	c.Spawn = func(id string, cmd *exec.Cmd) error {
		n.Place(id, cmd)
		return cmd.Start()
	}
	return n, nil
}
