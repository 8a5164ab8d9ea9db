package failover

import (
	"context"
	"errors"
	"fmt"
	"strings"
	"time"

	"murder/cluster/backends/marker"
	"murder/cluster/backends/relay"
	"murder/internal/backendcheck"
	"murder/internal/mbox"
)

// checkLimit is how long murderctl backend check waits for the markers.
const checkLimit = 10 * time.Second

// CheckReplication tests the replication of the pair that a server belongs to, if there is one, for murderctl backend check.
func (s *Service) CheckReplication(ctx context.Context, server mbox.Server) []backendcheck.Result {
	v, backend := s.host.State(), server
	if b := recordOf(v, server); b.ReplicaOf != "" {
		backend = b.ReplicaOf
	}
	replica, ok := relay.Target(v, backend)
	if !ok || s.admin.Authname() == "" {
		return nil
	}
	lines := s.cfg.Relay.Lines(backend, replica)
	result := func(check string, status backendcheck.Status, detail string) backendcheck.Result {
		r := backendcheck.Result{Check: check, Status: status, Detail: detail}
		if status != backendcheck.OK {
			r.Fixes = []backendcheck.Fix{{File: backendcheck.ImapdConf, Lines: strings.Split(strings.TrimSpace(lines.ImapdConf), "\n"),
				Note: fmt.Sprintf("on both servers; murderctl backend replica set %s --on %s also prints the lines for cyrus.conf", backend, replica)}}
		}
		return r
	}
	pair := marker.Pair{Host: s.host, Admin: s.admin, Backend: backend, Replica: replica}
	defer pair.Close()
	limited, cancel := context.WithTimeout(ctx, checkLimit)
	defer cancel()
	point, err := pair.Sync(limited)
	seen := relay.Observe(ctx, s.host, backend, func(o relay.Observation) bool { return o.Refusal != "" })
	switch {
	case errors.Is(err, marker.ErrBehind) && seen.Refusal != "":
		return []backendcheck.Result{result("replication", backendcheck.Problem, fmt.Sprintf("%s does not replicate: %s", backend, seen.Refusal))}
	case errors.Is(err, marker.ErrBehind):
		return []backendcheck.Result{result("replication", backendcheck.Problem, fmt.Sprintf("after %v, %v", checkLimit, err))}
	case err != nil:
		return []backendcheck.Result{{Check: "replication", Status: backendcheck.Problem, Detail: "not tested: " + err.Error()}}
	}
	took := point.Seen.Sub(point.Time).Round(time.Millisecond)
	switch pair.Route(ctx) {
	case marker.RouteDirect:
		return []backendcheck.Result{result("replication", backendcheck.Notice, fmt.Sprintf("%s writes directly to %s, so its replication is not fenced", backend, replica))}
	case "":
		return []backendcheck.Result{{Check: "replication", Status: backendcheck.Notice,
			Detail: fmt.Sprintf("changes reach %s, but a coordinator does not respond, so their route is unknown", replica)}}
	}
	forth := result("replication", backendcheck.OK, fmt.Sprintf("changes of %s reach %s through the relay within %v", backend, replica, took))
	back := result("replication-back", backendcheck.OK, fmt.Sprintf("%s is ready to replicate to %s after a switchover", replica, backend))
	if err := s.cfg.Relay.TryLogin(ctx, backend); err != nil {
		back = result(back.Check, backendcheck.Problem, fmt.Sprintf("%s could not receive replication after a switchover: %v", backend, err))
	} else if !relay.Observe(ctx, s.host, replica, func(o relay.Observation) bool { return o.Standby }).Standby {
		back = result(back.Check, backendcheck.Problem, fmt.Sprintf("no sync_client of %s has logged in to a relay lately, so it would not replicate after a switchover", replica))
	}
	return []backendcheck.Result{forth, back}
}
