package checkup

import (
	"cmp"
	"context"
	"fmt"
	"maps"
	"net"
	"net/netip"
	"slices"
	"strings"
	"time"

	"murder/cluster/admin"
	"murder/fsm"
	"murder/internal/backendcheck"
	"murder/internal/mbox"
	"murder/internal/network"
)

const (
	// refusalFresh is how long doctor reports a refused login. The next one may have succeeded on another node.
	refusalFresh = 10 * time.Minute
	maxStrangers = 5 // findings about refused logins that belong to no known backend
)

// Login is the last attempt of an identity to log in to a node's MUPDATE server from one address.
type Login struct {
	Peer     netip.Addr    `json:"peer"`
	Identity string        `json:"identity"`
	Known    bool          `json:"known"`             // the identity exists
	Servers  []mbox.Server `json:"servers,omitempty"` // that it belongs to, if that is known
	Refusal  string        `json:"refusal,omitempty"` // "" if it succeeded
	Age      time.Duration `json:"age"`
	// Two refusals of a right password. 0.6.0 does not mark them: see markOldRefusal.
	Fenced       bool `json:"fenced,omitempty"`
	Unauthorized bool `json:"unauthorized,omitempty"`

	atAgent bool // from loopback, so from the agent's own backend
}

// markAgentLogins marks the logins that an agent has seen from its own host.
func markAgentLogins(node fsm.Node, logins []Login) []Login {
	for i, l := range logins {
		logins[i].atAgent = node.Role == fsm.RoleAgent && l.Peer.IsLoopback()
	}
	return logins
}

// markOldRefusal reads the words of 0.6.0. Otherwise the operator would be told to change a password that is right.
func markOldRefusal(l Login) Login {
	l.Fenced = l.Fenced || strings.Contains(l.Refusal, "fenced after a failover")
	l.Unauthorized = l.Unauthorized || l.Refusal == "not authorized"
	return l
}

// locateLogins returns a node's logins. One at an agent that belongs to no backend gets the addresses of the agent's host
// instead of loopback, so that judgeLogins finds the backend.
func locateLogins(ctx context.Context, on *network.Network, node fsm.Node, logins []Login) (located []Login) {
	host, _, _ := net.SplitHostPort(node.Address)
	for _, l := range markAgentLogins(node, logins) {
		l = markOldRefusal(l)
		if !l.atAgent || len(l.Servers) > 0 {
			located = append(located, l)
			continue
		}
		addrs, _ := on.Lookup(ctx, host) // without any, doctor still reports the login
		for _, addr := range addrs {
			l.Peer = addr.Unmap()
			located = append(located, l)
		}
	}
	return located
}

// latest returns the most recent of the logins that match.
func latest(logins []Login, match func(Login) bool) (last Login, found bool) {
	for _, l := range logins {
		if match(l) && (!found || l.Age < last.Age) {
			last, found = l, true
		}
	}
	return last, found
}

// describeLogins lets doctor tell which backends use an agent.
func (s *Service) describeLogins(status *admin.NodeStatus) {
	status.BackendLogins = map[string]time.Time{}
	for _, l := range s.cfg.Logins() {
		at := s.host.Now().Add(-l.Age)
		for _, server := range l.Servers {
			if l.Refusal == "" && at.After(status.BackendLogins[string(server)]) {
				status.BackendLogins[string(server)] = at
			}
		}
	}
}

// judgeLogins reports a backend's last MUPDATE login. Nothing makes Cyrus log in without also changing the map, so this
// relies on its own attempts.
func judgeLogins(server mbox.Server, addresses []netip.Addr, logins []Login) backendcheck.Result {
	last, found := latest(logins, func(l Login) bool {
		return slices.Contains(l.Servers, server) || (!l.Known || len(l.Servers) == 0) && slices.Contains(addresses, l.Peer.Unmap())
	})
	r := backendcheck.Result{Check: "mupdate-login"}
	switch {
	case !found:
		r.Status, r.Detail = backendcheck.Skipped, "no login seen since the nodes started; to try one, run on the backend: "+
			admin.CyrusCommand("ctl_mboxlist", "-m -w")
	case last.Refusal == "":
		r.Status, r.Detail = backendcheck.OK, fmt.Sprintf("%q logged in %s ago", last.Identity, last.Age.Round(time.Second))
	case last.Fenced: // the fence has its own finding
		r.Status, r.Detail = backendcheck.Skipped, last.Refusal
	default:
		return refusal(last)
	}
	return r
}

func refusal(l Login) backendcheck.Result {
	retry := "; " + admin.CyrusCommand("ctl_mboxlist", "-m -w") + " then logs in again"
	r := backendcheck.Result{Check: "mupdate-login", Status: backendcheck.Problem,
		Detail: fmt.Sprintf("the MUPDATE login of %q from %s was refused %s ago (%s), so the backend cannot create, rename or delete mailboxes",
			l.Identity, l.Peer, l.Age.Round(time.Second), l.Refusal)}
	fix := backendcheck.Fix{File: backendcheck.ImapdConf, Lines: []string{"mupdate_password: PASSWORD"}, Note: "the password of that identity" + retry}
	switch {
	case !l.Known && l.atAgent:
		fix.Lines = []string{"mupdate_authname: IDENTITY", "mupdate_username: IDENTITY", "mupdate_password: PASSWORD"}
		fix.Note = "use the identity from murderctl backend add, because the agent does not know those in the coordinators' files" + retry
	case !l.Known:
		fix.Lines = []string{"mupdate_authname: IDENTITY", "mupdate_username: IDENTITY"}
		fix.Note = "that identity does not exist: use the one created for this backend" + retry
	case l.Unauthorized:
		fix.Lines, fix.Note = []string{"mupdate_username: " + l.Identity}, "it must equal mupdate_authname"+retry
	}
	r.Fixes = []backendcheck.Fix{fix}
	return r
}

// loginFindings reports the backends whose last login at this node was refused.
func loginFindings(logins []Login) (list []admin.Finding) {
	servers, strangers := make(map[mbox.Server]bool), 0
	for _, l := range logins {
		if l.Refusal == "" || l.Age > refusalFresh {
			continue
		}
		for _, server := range l.Servers {
			servers[server] = true
		}
		if len(l.Servers) > 0 || strangers == maxStrangers {
			continue
		}
		if last, _ := latest(logins, func(other Login) bool { return other.Peer == l.Peer }); last.Refusal != "" {
			r := refusal(l)
			list = append(list, admin.Finding{Level: admin.LevelNotice, Kind: "backend", Subject: l.Peer.String(),
				Detail: fmt.Sprintf("the MUPDATE login of %q was refused: %s", l.Identity, l.Refusal),
				Diagnosis: admin.Diagnose("stranger", "A MUPDATE login from "+l.Peer.String()+" was refused",
					admin.Do(r.Advice()).When("if that is a backend"))})
			strangers++
		}
	}
	for _, server := range slices.Sorted(maps.Keys(servers)) {
		if r := judgeLogins(server, nil, logins); r.Status == backendcheck.Problem {
			list = append(list, finding(server, r))
		}
	}
	slices.SortStableFunc(list, func(a, b admin.Finding) int { return cmp.Compare(a.Subject, b.Subject) })
	return list
}
