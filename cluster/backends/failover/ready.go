package failover

import (
	"context"
	"fmt"
	"slices"

	"murder/cluster/backends"
	"murder/cluster/identity"
	"murder/cluster/service"
	"murder/internal/cyrussync"
	"murder/internal/mbox"
)

const (
	callReady = "failover-ready" // a coordinator to every node
	// readySample is how many mailboxes a plan opens on the replica.
	readySample = 100
	// loginLimit ends before the coordinator stops waiting. A timeout counts as a refusal, because Cyrus delays those by three
	// seconds (lib/imapoptions, failedloginpause).
	loginLimit = 5 * service.CallTimeout / 2
)

// readiness is whether a replica could serve users.
type readiness struct {
	readOnly      bool
	tried, opened int    // mailboxes. Cyrus lists them also if their partition is not mounted
	refusal       string // of a frontend's login, unless another frontend's has succeeded
}

// fault says why users could not work on the replica, or is empty.
func (r readiness) fault(replica mbox.Server) string {
	switch {
	case r.opened < r.tried:
		return fmt.Sprintf("%s cannot open %d of %d sampled mailboxes: mount its partitions, or run reconstruct there", replica, r.tried-r.opened, r.tried)
	case r.refusal != "":
		return fmt.Sprintf("frontends cannot use %s (%s): run murderctl backend check %[1]s", replica, r.refusal)
	}
	return ""
}

// testReplica tries the replica as its users would. records are those that would switch to it.
func (s *Service) testReplica(ctx context.Context, replica mbox.Server, records []mbox.Entry, a alignment) (r readiness, err error) {
	c, err := dialer{s}.Dial(ctx, replica)
	if err != nil {
		return r, err
	}
	defer c.Close()
	if r.readOnly, err = c.ReadOnly(ctx); err != nil || !s.host.State().Standby(replica) {
		return r, err
	}
	var sample []mbox.Name
	for i := 0; i < len(records); i += 1 + len(records)/readySample {
		sample = append(sample, records[i].Name)
	}
	for _, to := range a.renames { // the replica does not have these names yet
		sample = slices.DeleteFunc(sample, func(name mbox.Name) bool { return name == to })
	}
	folders, err := c.States(ctx, sample)
	if err == nil {
		r.tried, r.opened = len(sample), len(folders)
	} else if !cyrussync.IsRefusal(err) { // one corrupt mailbox must not stop a failover
		return r, err
	}
	refusals, _, err := service.Gather[string](ctx, s.host, callReady, replica)
	if len(refusals) > 0 && !slices.Contains(refusals, "") {
		r.refusal = refusals[0]
	}
	return r, err
}

// tryReplica returns why this frontend cannot log in to a replica, or "". Other nodes return nothing.
func (s *Service) tryReplica(ctx context.Context, _ identity.Member, replica mbox.Server) ([]string, error) {
	if node, _ := s.host.State().Node(s.host.ID); !backends.ServesClients(node) {
		return nil, nil
	}
	ctx, cancel := context.WithTimeout(ctx, loginLimit)
	defer cancel()
	var why string
	if err := s.cfg.Backends.TryBackend(ctx, replica); err != nil {
		why = s.host.ID + ": " + err.Error()
	}
	return []string{why}, nil
}
