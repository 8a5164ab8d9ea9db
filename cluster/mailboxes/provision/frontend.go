package provision

import (
	"context"
	"maps"
	"slices"
	"time"

	"murder/cluster/backends"
	"murder/cluster/peer/identity"
	"murder/cluster/peer/outcome"
	"murder/cluster/service"
	"murder/fsm"
	"murder/internal/mbox"
	"murder/internal/placement"
)

// A coordinator reads the placement settings and the accounts from a frontend. Those only choose among the backends that
// the coordinator itself has found eligible.
var (
	callPlacement = service.Method[service.None, []frontendPlacement]{Name: "provision-placement", Access: service.Coordinators, NotToAgents: true}
	callAccounts  = service.Method[[]mbox.UserID, map[mbox.UserID]Account]{Name: "provision-accounts", Access: service.Coordinators, NotToAgents: true}
)

const (
	maxAccounts     = 50 // in one call
	accountsTimeout = 30 * time.Second
)

// Account is what a frontend's user sources say about a name.
type Account struct {
	Unknown bool   `json:"unknown,omitempty"` // they have no such account
	Home    string `json:"home,omitempty"`    // the backend that it names

	HasAppPasswords bool `json:"has_app_passwords,omitempty"`
}

// frontendPlacement is one frontend's settings.
type frontendPlacement struct {
	Node     string             `json:"node"`
	Settings placement.Snapshot `json:"settings"`
}

func (s *Service) servePlacement(context.Context, identity.Member, service.None) ([]frontendPlacement, error) {
	c := s.cfg.Placement()
	if c == nil {
		return nil, nil
	}
	return []frontendPlacement{{s.host.ID, c.Snapshot(s.cfg.Backends.Names(backends.InUse | backends.Registered))}}, nil
}

func (s *Service) serveAccounts(ctx context.Context, _ identity.Member, users []mbox.UserID) (map[mbox.UserID]Account, error) {
	if len(users) > maxAccounts {
		return nil, outcome.Refuse("%d users in one lookup; the limit is %d", len(users), maxAccounts)
	}
	accounts := make(map[mbox.UserID]Account)
	var outage error // app passwords are only for a note here, so their database may be down
	for _, user := range users {
		account, err := s.cfg.Account(ctx, user)
		if err != nil {
			return nil, err
		}
		_, inFile := s.cfg.AppPasswords(user)
		var databases []string
		if outage == nil {
			databases, outage = s.cfg.AppDatabases(ctx, user)
		}
		account.HasAppPasswords = len(inFile)+len(databases) > 0
		accounts[user] = account
	}
	return accounts, nil
}

// readPlacement returns the settings of the first frontend that responds, and its accounts of some users. A site without
// frontends has the default settings.
func (s *Service) readPlacement(ctx context.Context, d directory, users []mbox.UserID) (placement.Snapshot, map[mbox.UserID]Account, error) {
	replies := service.Survey(ctx, s.host, callPlacement, nil).Items
	hasFrontends := slices.ContainsFunc(slices.Collect(d.Nodes), func(n fsm.Node) bool { return n.Role == fsm.RoleFrontend })
	if len(replies) == 0 && hasFrontends {
		return placement.Snapshot{}, nil, outcome.Refuse("no frontend has sent its placement rules: start one, or choose a backend with --backend")
	}
	if len(replies) == 0 {
		return placement.Snapshot{}, nil, nil
	}

	node, _ := d.Node(replies[0].Node)
	accounts := make(map[mbox.UserID]Account)
	for batch := range slices.Chunk(users, maxAccounts) {
		call, cancel := context.WithTimeout(ctx, accountsTimeout)
		some, err := callAccounts.Call(call, s.host, node, batch)
		cancel()
		if err != nil {
			return placement.Snapshot{}, nil, outcome.Refuse("%s cannot look up whether the accounts name a backend (%v): try again, or choose one with --backend", node.ID, err)
		}
		maps.Copy(accounts, some)
	}
	return replies[0].Settings, accounts, nil
}
