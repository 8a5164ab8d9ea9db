package daemon

import (
	"fmt"
	"net"
	"net/http"
	"time"

	"murder/cluster/admin"
	"murder/fsm"
	listening "murder/internal/listen"
)

const (
	refusedRead = "the map and the status at admin.listen"
	// A refusal stays in doctor long enough to show a nightly script. It is a problem while an MTA may still be retrying.
	refusalShown, refusalUrgent = 25 * time.Hour, 90 * time.Minute
)

// localAccounts returns nil on a simulated network, which has none.
func (d *daemon) localAccounts() *listening.Accounts {
	if d.network != nil && d.network.ListenFunc != nil {
		return nil
	}
	return &listening.Accounts{Listed: func() []string { return d.current().Node.TrustedAccounts }, Log: d.log, Lenient: d.upgrading}
}

// upgrading reports whether an upgrade from 0.6.0 is not finalized yet. That release refuses node.trusted_accounts, so the
// operator needs this time to list the accounts that doctor names.
func (d *daemon) upgrading() bool {
	version := d.node.State().ClusterVersion() // 0 until the node has the state
	return version > 0 && version < fsm.Version8
}

// loopbackCaller identifies a client of admin.listen on a loopback address.
func (d *daemon) loopbackCaller(conn net.Conn) admin.Caller {
	client := d.accounts.Identify(listening.AddrPort(conn.RemoteAddr()), listening.AddrPort(conn.LocalAddr()))
	if client.Trusted() {
		return admin.Caller{Access: admin.AccessLocal}
	}
	return admin.Caller{Access: admin.AccessGuest, Refuse: func() *admin.Error {
		if client.Allow(refusedRead) {
			return nil
		}
		return &admin.Error{Code: http.StatusForbidden, Message: "the local account " + client.Account + " may not read this",
			Hint: "use sudo, or add the account to node.trusted_accounts"}
	}}
}

func (d *daemon) accountFindings() (list []admin.Finding) {
	for _, r := range d.accounts.Refusals() {
		if time.Since(r.At) > refusalShown {
			continue
		}
		level := admin.LevelNotice
		if r.What != refusedRead && time.Since(r.At) < refusalUrgent {
			level = admin.LevelProblem
		}
		entry, who := r.Account, "that account"
		if r.Account == listening.UnknownAccount {
			entry, who = listening.AnyAccount, "the system lacks sock_diag or the client is behind NAT, and every local account"
		}
		detail := fmt.Sprintf("the local account %s was refused %s", r.Account, r.What)
		if d.upgrading() {
			detail = fmt.Sprintf("once the upgrade is finalized, the local account %s will be refused %s", r.Account, r.What)
		}

		list = append(list, admin.Finding{Level: level, Kind: "local-account", Subject: d.cfg.Node.ID, Detail: detail,
			Diagnosis: admin.Diagnose("untrusted", d.cfg.Node.ID+" does not trust the local account "+r.Account,
				admin.Do(fmt.Sprintf("add %q to node.trusted_accounts, and reload murderd", entry)).On(d.cfg.Node.ID).
					When("if "+who+" may read all mailbox names and deliver in any user's name"))})
	}
	return list
}
