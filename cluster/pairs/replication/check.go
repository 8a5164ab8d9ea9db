package replication

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"strings"
	"time"

	"murder/cluster/admin"
	"murder/cluster/pairs/relay"
	"murder/cluster/pairs/supervisor"
	"murder/internal/backend"
	"murder/internal/backendcheck"
	"murder/internal/mbox"
	"murder/internal/sleep"
)

// checkLimit is how long murderctl backend check waits for the markers.
const checkLimit = 10 * time.Second

type lagFunc = func(context.Context, mbox.Server) *supervisor.Lag

// Check tests the replication of the pair that a server belongs to, if there is one, for murderctl backend check. Any
// coordinator runs it, so the caller provides the leader's measurement.
func (m *Monitor) Check(ctx context.Context, server mbox.Server, lagOf lagFunc) []backendcheck.Result {
	v := m.host.State()
	backend := cmp.Or(v.Pair(server).Primary(), server)
	replica, ok := relay.Target(v, backend)
	if !ok || m.admin.Authname() == "" {
		return nil
	}

	pair := Pair{Host: m.host, Admin: m.admin, Backend: backend, Replica: replica}
	defer pair.Close()
	point, err := pair.SyncWithin(ctx, checkLimit)
	if errors.Is(err, relay.ErrRestored) {
		return []backendcheck.Result{{Check: "replication", Status: backendcheck.Problem, Detail: err.Error()}}
	}
	if err != nil && !errors.Is(err, ErrBehind) {
		return []backendcheck.Result{{Check: "replication", Status: backendcheck.Problem, Detail: "not tested: " + err.Error()}}
	}
	seen := m.observe(ctx, backend)
	if failing := m.checkSpools(ctx, backend, replica, seen); failing != nil {
		return failing
	}

	lines := m.cfg.Relay.Lines(backend, replica, seen.Relay != "" && seen.Agent == "")
	result := func(check string, status backendcheck.Status, detail string) backendcheck.Result {
		r := backendcheck.Result{Check: check, Status: status, Detail: detail}
		if status != backendcheck.OK {
			r.Fixes = []backendcheck.Fix{{File: backendcheck.ImapdConf, Lines: strings.Split(strings.TrimSpace(lines.ImapdConf), "\n"),
				Note: fmt.Sprintf("on both servers; murderctl backend replica set %s --on %s also prints the lines for cyrus.conf", backend, replica)}}
		}
		return r
	}
	switch {
	case errors.Is(err, ErrBehind) && seen.Stuck:
		return []backendcheck.Result{{Check: "replication", Status: backendcheck.Problem, Detail: seen.Refusal + "; murderctl doctor shows the repair"}}
	case errors.Is(err, ErrBehind) && seen.Refusal != "":
		if err := m.cfg.Relay.TryLogin(ctx, replica); err != nil {
			return []backendcheck.Result{m.cannotReceive("replication", replica, fmt.Errorf("%s does not replicate: %w", backend, err))}
		}
		fallthrough
	case errors.Is(err, ErrBehind):
		late := result("replication", backendcheck.Problem, fmt.Sprintf("after %v, %s has not received the latest changes of %s", checkLimit, replica, backend))
		e := evidence{seen: seen, agentDown: m.agentDown(ctx, seen.Agent), direct: bypassesRelays(Last(v, backend, replica))}
		return []backendcheck.Result{explainLate(late, e)}
	}
	took := point.Seen.Sub(point.Time).Round(time.Millisecond)
	switch pair.Route(ctx) {
	case RouteDirect:
		return []backendcheck.Result{result("replication", backendcheck.Notice, fmt.Sprintf("%s writes directly to %s, so its replication is not fenced", backend, replica)),
			checkCopy(ctx, lagOf, backend, replica)}
	case "":
		return []backendcheck.Result{{Check: "replication", Status: backendcheck.Notice,
			Detail: fmt.Sprintf("changes reach %s, but a coordinator does not respond, so their route is unknown", replica)}, checkCopy(ctx, lagOf, backend, replica)}
	}
	forth := result("replication", backendcheck.OK, fmt.Sprintf("changes of %s reach %s through the relay within %v", backend, replica, took))
	// Cyrus reads sync_log only to write that log (sync_log.c, sync_log_enabled), and no relay accepts a replica's changes.
	back := result("replication-back", backendcheck.OK,
		fmt.Sprintf("sync_client of %s reaches a relay, and sync_server of %s accepts the login; sync_log on %[1]s cannot be tested", replica, backend))
	if err := m.cfg.Relay.TryLogin(ctx, backend); err != nil {
		back = m.cannotReceive(back.Check, backend, fmt.Errorf("%s could not receive replication after a switchover: %w", backend, err))
	} else if !Standby(ctx, m.host, &m.admin, replica) {
		back = result(back.Check, backendcheck.Problem, fmt.Sprintf("no sync_client of %s has logged in to a relay lately, so it would not replicate after a switchover", replica))
	}
	return []backendcheck.Result{forth, back, checkCopy(ctx, lagOf, backend, replica)}
}

// explainLate adds the cause to a result about late markers. It keeps the pair's lines as the fix only where they may be missing.
func explainLate(r backendcheck.Result, e evidence) backendcheck.Result {
	logFixes := []backendcheck.Fix{
		{File: backendcheck.ImapdConf, Lines: []string{defaultChannel},
			Note: `if sync_log_channels is set, add "" to its channels on both servers, and restart Cyrus`},
		{File: backendcheck.ImapdConf, Lines: []string{"sync_log: yes"}, Note: "if it is missing; also check that sync_client -R -L runs"},
	}
	c := e.likelyCause()
	why, next := e.explain(c, "the backend")

	switch {
	case e.seen.Busy:
		why, r.Fixes = "other changes are arriving, as during a backlog; repeat this check later, and if the lag keeps growing, check that sync_client -R -L runs", nil
	case c == causeNothingSent:
		r.Fixes = logFixes
	case c == causeDirect:
		r.Fixes = append(logFixes, r.Fixes...)
	case c == causeNotConnected && e.seen.Relay == "":
		why += "; " + finishJoin("the backend").String()
	case c == causeAgent, c == causeCoordinator, c == causeRefusal:
		why, r.Fixes = why+"; "+admin.Sentence(next.Steps), nil
	}
	r.Detail += ": " + why
	return r
}

// cannotReceive reports a failed login at a server's sync_server. The sync_ lines of imapd.conf have no part in that.
func (m *Monitor) cannotReceive(check string, server mbox.Server, err error) backendcheck.Result {
	r := backendcheck.Result{Check: check, Status: backendcheck.Problem, Detail: err.Error()}
	if !errors.Is(err, backend.ErrUnreachable) {
		return r
	}
	for line := range strings.Lines(m.cfg.Relay.Lines(server, server, false).CyrusConf) {
		if strings.Contains(line, "sync_server") {
			r.Fixes = []backendcheck.Fix{{File: backendcheck.CyrusConf, Lines: []string{strings.TrimSpace(line)},
				Note: fmt.Sprintf("in SERVICES on %s; also check that no firewall blocks the port", server)}}
		}
	}
	return r
}

// checkCopy reports the leader's comparison of the mailboxes, because markers arrive without the initial copy too. The operator
// may have just started replication or the copy, so the comparison gets a few rounds to notice.
func checkCopy(ctx context.Context, lagOf lagFunc, active, replica mbox.Server) backendcheck.Result {
	var lag supervisor.Lag
	for end := time.Now().Add(3 * roundEvery); ; {
		if latest := lagOf(ctx, active); latest != nil {
			lag = *latest
		}
		if lag.Complete && lag.Known() || time.Now().After(end) || !sleep.For(ctx, roundEvery/8) {
			break
		}
	}
	r := backendcheck.Result{Check: "replication-copy", Status: backendcheck.Problem}
	switch {
	case lag.Ahead.Count > 0: // copying could delete that mail
		r.Detail = fmt.Sprintf("%s has mail that %s lacks, in %s; see murderctl doctor", replica, active, lag.Ahead.First)
	case lag.Diverged.Count > 0:
		r.Detail = fmt.Sprintf("%s lacks mailboxes or changes that are not in the sync log: %s", replica, lag.Diverged.First)
		r.Fixes = []backendcheck.Fix{{File: backendcheck.Shell, Lines: []string{copyAll},
			Note: fmt.Sprintf("on %s, unless it was restored from a backup", active)}}
	case lag.Complete && lag.Known():
		r.Status, r.Detail = backendcheck.OK, fmt.Sprintf("the last comparison found all mailboxes of %s on %s", active, replica)
	default:
		r.Status, r.Detail = backendcheck.Notice, fmt.Sprintf("the comparison with %s has not finished, so it may lack mailboxes; repeat this check later", replica)
	}
	return r
}
