package userstatus

import (
	"context"
	"sync"

	"murder/cluster/admin"
	"murder/internal/mbox"
)

// otherAccounts looks the user up at the frontends that do not test the login: each has its own users file.
func (s *Service) otherAccounts(ctx context.Context, f *facts) map[string]probeResult {
	var mu sync.Mutex
	var all sync.WaitGroup
	results, prober := make(map[string]probeResult), f.prober(admin.CheckLogin)
	for _, r := range f.reports {
		if _, serves := r.Problems[admin.CheckLogin]; !serves || r.Node == prober {
			continue
		}
		all.Go(func() {
			// Without a Backend, the request opens no connection to one.
			result := s.probeAt(ctx, r.Node, probeRequest{Check: admin.CheckLogin, User: mbox.UserID(f.status.User)})

			mu.Lock()
			defer mu.Unlock()
			results[r.Node] = result
		})
	}
	all.Wait()
	return results
}

// partlyKnown reports an account that is active on some frontends and unknown on others.
func (f *facts) partlyKnown() (verdict, bool) {
	nodes, prober := make(map[account][]string), f.prober(admin.CheckLogin)
	for _, r := range f.reports {
		result, asked := f.accounts[r.Node]
		if r.Node == prober {
			result, asked = f.probes[admin.CheckLogin]
		}
		// A result that is only Unconfirmed has the account.
		if asked && (result.Untested == "" || result.Unconfirmed) {
			nodes[result.Account] = append(nodes[result.Account], r.Node)
		}
	}

	have, lack := nodes[accountActive], nodes[accountUnknown]
	if len(have) == 0 || len(lack) == 0 {
		return verdict{}, false
	}
	return no("unknown_user", "the account is missing on "+enumerate(lack), f.userCommand("test")).
		and("It exists on %s. Give all frontends the same users file and authentication sources.", enumerate(have)), true
}
