package advice

import (
	"errors"
	"maps"
	"os/user"
	"slices"

	"murder/internal/config"
	"murder/internal/listen"
)

// proxyNotes warns of a load balancer on this host that is probably not HAProxy, and whose connections would be refused.
func proxyNotes(c *config.Config, lookup func(account string) (*user.User, error)) []error {
	local := slices.ContainsFunc(slices.Concat(slices.Collect(maps.Values(c.Proxies()))...), func(proxy string) bool {
		network, err := config.ParsePrefix(proxy)
		return err == nil && listen.IncludesThisHost(network)
	})
	if haproxy, _ := lookup("haproxy"); !local || haproxy != nil || len(c.Node.TrustedAccounts) > 0 {
		return nil
	}
	return []error{errors.New("proxies includes this host: if a load balancer runs here, and not as root, " +
		"add its account to node.trusted_accounts, or its connections are refused")}
}
