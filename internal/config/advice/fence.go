package advice

import (
	"fmt"
	"os/exec"

	"murder/internal/config"
)

// fenceNotes warns of a fence program that cannot run, before a failover needs it.
func fenceNotes(c *config.Config) []error {
	if len(c.Failover.FenceExec) == 0 {
		return nil
	}
	if _, err := exec.LookPath(c.Failover.FenceExec[0]); err != nil {
		return []error{fmt.Errorf("failover.fence_exec: a failover will fail: %w", err)}
	}
	return nil
}
