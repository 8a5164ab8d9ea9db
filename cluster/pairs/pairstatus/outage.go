package pairstatus

import (
	"context"
	"fmt"
	"slices"
	"sync"
	"time"

	"murder/cluster/admin"
	"murder/cluster/pairs/failover/decide"
	"murder/cluster/pairs/supervisor"
	"murder/cluster/service"
)

// reachedAfter is how long into an outage a backend must have responded to the leader to count as running.
const reachedAfter = 3 * time.Second

// Outages is Registry.Outages, with a failover as the first step wherever one would help.
func (s *Service) Outages(ctx context.Context) []admin.Finding {
	var site outageFacts
	var wg sync.WaitGroup
	wg.Go(func() { site.backends = s.cfg.Backends.Probe(ctx) })

	site.pairs = s.Local()
	if len(site.pairs) > 0 {
		limited, cancel := context.WithTimeout(ctx, service.CallTimeout)
		defer cancel()
		if measured, err := callStatus.Leader(limited, s.host, nil); err == nil {
			site.pairs, site.hasLeader = measured, true
		}
	}
	wg.Wait()

	return site.findings()
}

// outageFacts is what decides whether a failover is offered.
type outageFacts struct {
	backends  admin.BackendList
	pairs     []Status
	hasLeader bool
}

func (o outageFacts) findings() []admin.Finding {
	list := o.backends.Findings()
	for _, pair := range o.pairs {
		at := slices.IndexFunc(list, func(f admin.Finding) bool { return f.Outage && f.Subject == pair.Backend && f.Mailboxes > 0 })
		if at < 0 || pair.State != StateActive || pair.Replica == "" || !needsFailover(o.health(pair.Backend), pair.Lag) {
			continue
		}

		f := &list[at]
		switch {
		case !o.hasLeader || o.backends.Only != "":
			f.Impact += " A failover to " + pair.Replica + " needs a leader, and this node reaches none."
		case o.replicaFails(pair):
			f.Impact += " Its replica " + pair.Replica + " does not work either: repair that before a failover."
		case pair.Job != nil && !pair.Job.Finished: // it has its own finding
		default:
			f.OfferFailover(offerFor(pair))
			if pair.AutoFence == decide.FenceOptional && pair.Acknowledged != nil && pair.Acknowledged.Safe {
				f.Impact += fmt.Sprintf(" It is set to fail over automatically after %v.", time.Duration(pair.AutoSeconds)*time.Second)
				f.Advise(slices.Insert(admin.When("failing that", f.Steps), 0, admin.Do("wait for the automatic failover"))...)
			}
		}

		// A reinstalled replica works, but is as empty as its backend.
		if o.replicaFails(pair) || o.health(pair.Backend).Service("imap").Verdict() == admin.VerdictFailing {
			f.Advise(append(f.Steps, admin.See("docs/runbooks/restore-mail.md#restore-a-backend").When("if the mail is lost on both servers"))...)
		}
	}
	return list
}

func (o outageFacts) replicaFails(pair Status) bool {
	return o.health(pair.Replica).Out() || pair.Lag != nil && (pair.Lag.ReplicaError != "" || pair.Lag.SpoolError != "")
}

func (o outageFacts) health(server string) admin.BackendHealth {
	for _, b := range o.backends.Backends {
		if b.Server == server {
			return b.Health()
		}
	}
	return admin.Backend{}.Health()
}

// needsFailover reports whether the server itself has stopped serving mailboxes. A wrong setting, a single stopped service,
// a full disk or the frontends' network is no reason to power it off.
func needsFailover(h admin.BackendHealth, lag *supervisor.Lag) bool {
	imap := h.Service("imap")
	if !imap.Out() || admin.FilesAdvice(imap.Failure.LastError) != "" {
		return false
	}

	switch imap.Verdict() {
	case admin.VerdictDown:
		leaderReaches := lag != nil && lag.BackendError == "" && lag.Measured.After(h.Since.Add(reachedAfter))
		return h.Service("lmtp").Reached == 0 && !leaderReaches
	case admin.VerdictFailing:
		return imap.Failure.Spool == admin.SpoolClosed
	}
	return false
}

// offerFor never includes --yes: the plan says which mail and mailboxes the replica lacks.
func offerFor(pair Status) admin.Offer {
	var lag supervisor.Lag
	if pair.Lag != nil {
		lag = *pair.Lag
	}
	loss := lag.String()
	if verdict := pair.Acknowledged; verdict != nil && verdict.Safe {
		loss = "it has all acknowledged mail"
	} else if verdict != nil {
		loss = "it may lack acknowledged mail"
	}

	offer := admin.Offer{Advice: fmt.Sprintf("to fail over to %s (%s), ", pair.Replica, loss), Command: "murderctl backend fail-over " + admin.ShellWord(pair.Backend)}
	if !pair.PowersOff {
		offer.Advice += "first power " + pair.Backend + " off, then "
		offer.Command += " --is-off"
	}
	offer.Advice += "run on a coordinator"
	return offer
}
