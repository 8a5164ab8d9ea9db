package harness

import (
	"context"
	"fmt"
	"strings"
)

// AwaitBackends waits until the frontends use backends that were started after them. A frontend that has failed to reach
// one three times does not try again at once. It returns at once if the backends came up before that.
func (c *Cluster) AwaitBackends(ctx context.Context) error {
	ctx, cancel := context.WithTimeout(ctx, startTimeout)
	defer cancel()
	for _, id := range c.ids {
		if _, err := poll(ctx, func() (struct{}, error) { return struct{}{}, c.reachesBackends(ctx, id) }); err != nil {
			return err
		}
	}
	return nil
}

func (c *Cluster) reachesBackends(ctx context.Context, id string) error {
	const opensBreaker = 3
	metrics, err := c.Metrics(ctx, id)
	for name, count := range metrics {
		series, failed := strings.CutSuffix(name, `outcome="unreachable"}`)
		if failed && strings.HasPrefix(series, "murder_imap_backend_connections_total{") && count >= opensBreaker && metrics[series+`outcome="ok"}`] == 0 {
			return fmt.Errorf("%s has not reached a backend yet: %s", id, name)
		}
	}
	return err
}
