package harness

import (
	"context"
	"fmt"
)

// AwaitOtherLeader waits until the coordinators agree on a leader other than old.
func (c *Cluster) AwaitOtherLeader(ctx context.Context, old string) error {
	ctx, cancel := context.WithTimeout(ctx, startTimeout)
	defer cancel()

	_, err := poll(ctx, func() (string, error) {
		leader, err := c.Leader(ctx)
		if leader == old {
			err = fmt.Errorf("%s is still the leader", old)
		}
		return leader, err
	})
	return err
}
