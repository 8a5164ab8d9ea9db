package zone

import (
	"fmt"
	"slices"
	"strings"

	"murder/cluster/admin"
	"murder/cluster/peer/outcome"
	"murder/fsm"
	"murder/internal/mbox"
)

// This file decides what each server of a zone needs. It does no I/O.

var rules = map[Action]func(server) Step{FailOver: server.failOver, SwitchOver: server.switchOver, Return: server.comeBack, Cancel: server.cancel}

func outline(req Request, servers []server) (Outline, error) {
	rule, known := rules[req.Action]
	if !known {
		return Outline{}, outcome.Refuse("unknown action %.80q: want fail-over, switch-over, cancel or return", req.Action)
	}

	o := Outline{Zone: strings.ToLower(strings.TrimSpace(req.Zone))}
	for _, s := range servers {
		switch s.zone {
		case "":
			o.Unzoned = append(o.Unzoned, string(s.name))
		case o.Zone:
			o.Steps = append(o.Steps, rule(s))
		default:
			o.OtherZones = append(o.OtherZones, s.zone)
		}
	}
	slices.Sort(o.OtherZones)
	o.OtherZones = slices.Compact(o.OtherZones)
	if len(o.Steps) == 0 {
		return Outline{}, errUnknownZone(req.Zone, o.OtherZones)
	}

	if req.Action == FailOver || req.Action == SwitchOver {
		o.addSurvivors(servers)
	}
	return o, nil
}

func errUnknownZone(typed string, zones []string) error {
	if len(zones) == 0 {
		return outcome.Refuse("no backend has a zone: run murderctl backend set BACKEND --zone ZONE for each backend and replica")
	}
	return outcome.Refuse("no backend is in the zone %.80q: the zones with backends are %s", typed, strings.Join(zones, ", "))
}

// addSurvivors names the servers elsewhere whose partner is in the zone, or was until a failover.
func (o *Outline) addSurvivors(servers []server) {
	successors := map[mbox.Server]bool{}
	for _, s := range servers {
		if s.zone == o.Zone {
			successors[s.Replacement()] = true
		}
	}

	for _, s := range servers {
		alone := s.partnerZone == o.Zone || s.State == fsm.PairSingle && successors[s.name]
		if !alone || s.zone == o.Zone || s.Fenced() {
			continue
		}
		o.LoseReplica = append(o.LoseReplica, string(s.name))
		if s.requiresSync {
			o.DeferMail = append(o.DeferMail, string(s.name))
		}
	}
}

func (s server) failOver() Step {
	switch {
	case s.Replaced() && s.mailboxes == 0:
		return s.skip("it has failed over to %s", s.Partner)
	case s.Replaced(): // its missing mailboxes may have been restored on the successor
		return s.do(FailOver, s.name)
	}
	return s.leave(FailOver)
}

func (s server) switchOver() Step {
	switch {
	case s.Replaced():
		return s.skip("it has failed over to %s", s.Partner)
	case s.switchingFrom == s.name && s.partnerZone != s.zone:
		return s.do(SwitchOver, s.name)
	case s.switchingFrom != "":
		return s.blockedBySwitchover()
	}
	return s.leave(SwitchOver)
}

// leave takes a server's users out of its zone.
func (s server) leave(action Action) Step {
	switch {
	case s.State == fsm.PairReplica && s.partnerFenced:
		return s.block("it is taking over from %s: see murderctl backend replica list", s.Partner)
	case s.State == fsm.PairReplica:
		return s.skip("it is the replica of %s", s.Partner)
	case s.State != fsm.PairSingle && s.partnerZone != s.zone:
		return s.do(action, s.name)
	case s.mailboxes == 0:
		return s.skip("it has no mailboxes")
	}

	cause := "it has no replica"
	if s.State != fsm.PairSingle {
		cause = fmt.Sprintf("its replica %s is in the same zone", s.Partner)
	}
	mailboxes := admin.Count(s.mailboxes, "mailbox")
	if action == SwitchOver {
		return s.block("%s: move its %s to another zone with murderctl backend drain %s --to BACKEND", cause, mailboxes, admin.ShellWord(s.name))
	}
	if s.State != fsm.PairSingle {
		return s.block("%s: if that still runs, run murderctl backend fail-over %s; otherwise %s will stay unavailable, with mail deferred",
			cause, admin.ShellWord(s.name), mailboxes)
	}
	return s.block("%s: %s will stay unavailable, with mail deferred, until the zone is back or you restore a backup", cause, mailboxes)
}

// comeBack undoes a zone's switchover. After a failover the users stay, as they do after the return of a single backend.
func (s server) comeBack() Step {
	switch {
	case s.Fenced():
		return s.do(Return, s.name)
	case s.switchingFrom == s.name:
		return s.blockedBySwitchover()
	case s.switchingFrom != "", s.State == fsm.PairReplica && s.evacuated:
		return s.do(SwitchOver, s.Partner)
	case s.State == fsm.PairReplica:
		return s.skip("it is the replica of %s; to swap them: murderctl backend switch-over %s", s.Partner, admin.ShellWord(s.Partner))
	}
	return s.skip("it has not failed over, so it only needs to be running")
}

func (s server) cancel() Step {
	if s.switchingFrom == "" {
		return s.skip("it is not being switched over")
	}
	return s.do(Cancel, s.switchingFrom)
}

func (s server) blockedBySwitchover() Step {
	return s.block("a switchover is unfinished: wait for it, or run murderctl backend switch-over %s --cancel", admin.ShellWord(s.switchingFrom))
}

func (s server) do(action Action, backend mbox.Server) Step {
	return Step{Server: string(s.name), Action: action, Backend: string(backend)}
}

func (s server) block(format string, args ...any) Step {
	return Step{Server: string(s.name), Blocked: fmt.Sprintf(format, args...)}
}

func (s server) skip(format string, args ...any) Step {
	return Step{Server: string(s.name), Note: fmt.Sprintf(format, args...)}
}
