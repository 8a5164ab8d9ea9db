package reconcile

import (
	"errors"
	"fmt"
	"maps"
	"slices"
	"time"

	"murder/cluster/admin"
	"murder/cluster/peer/identity"
	"murder/fsm"
	"murder/internal/cyrusadmin"
	"murder/internal/mbox"
)

// grace is how long failing rounds and an incomplete map are only a notice.
const grace = 15 * time.Minute

func (s *Service) findings() []admin.Finding {
	l := s.leader.Load()
	var list []admin.Finding
	// The leader speaks for the cluster; other coordinators only if they differ from it.
	if errors.Is(s.unable(), cyrusadmin.ErrNoIdentity) && s.host.Role == identity.Coordinator &&
		(l != nil && len(s.known()) > 0 || s.host.State().Reconciled()) {
		list = append(list, admin.Finding{Level: admin.LevelNotice, Kind: "reconcile",
			Detail: "move.authname is not set, so this coordinator does not reconcile the map with the backends",
			Diagnosis: admin.Diagnose("no-login", "The map is not reconciled",
				admin.Do("set move.authname and move.password_file, and reload").On("every coordinator").
					Run("systemctl reload murderd"))})
	}
	if l != nil {
		list = append(list, l.findings()...)
	}
	return list
}

func (l *leader) findings() (list []admin.Finding) {
	add := func(problem bool, kind, subject string, d admin.Diagnosis, format string, args ...any) {
		f := admin.Finding{Level: admin.LevelNotice, Kind: kind, Subject: subject, Diagnosis: d, Detail: fmt.Sprintf(format, args...)}
		if problem {
			f.Level = admin.LevelProblem
		}
		list = append(list, f)
	}
	v, now := l.host.State(), l.host.Now()
	l.mu.Lock()
	defer l.mu.Unlock()
	for _, server := range slices.Sorted(maps.Keys(l.backends)) {
		b, name, word := l.backends[server], string(server), admin.ShellWord(string(server))
		r, check := &b.last, admin.Run(admin.Suggest("backend check", server))
		if slices.Contains(l.pending, server) {
			next := check
			if !l.automatic {
				next = admin.Do("have every backend report its mailboxes, twice").Run("murderctl backend resync --all")
			}
			add(now.Sub(l.since) > grace, "incomplete", name,
				admin.Diagnose("not-compared", name+" has not been compared with the map", next),
				"has not been compared with the new or restored map yet: until then, mail for all unknown users is deferred")
		}
		if b.stopVerifying != nil {
			list = append(list, b.verificationFindings(v)...)
		}
		list = append(list, replacedFindings(v, server)...)
		records, _ := v.Count(server)
		switch {
		case r.Servername != "":
			add(records > 0, "servername", name,
				admin.Diagnose("differs", name+" has another servername",
					admin.Do("correct its address or servername"),
					admin.Run(admin.Suggest("backend rename", server)+" "+admin.ShellWord(r.Servername)).
						When("if it was renamed")),
				"is not reconciled: %s", r.Error)
		case r.ErrorCode == admin.CodeUnknownServer:
			add(false, "reconcile", name,
				admin.Diagnose("unknown-server", name+" is not reconciled", admin.UnknownServerSteps(name)...),
				"is not reconciled: %s", r.Error)
		case r.ErrorCode == admin.CodeCyrusTooOld:
			add(false, "reconcile", name,
				admin.Diagnose("too-old", name+" is not reconciled", admin.Do(cyrusadmin.OldAdvice)),
				"is not reconciled, which needs Cyrus 3.0 or later")
			list = append(list, unverifiedFindings(v, server)...)
		case r.Error != "" && l.automatic:
			lasting := r.Permanent || now.Sub(b.failing) > grace
			add(records > 0 && lasting, "reconcile", name,
				admin.Diagnose("failing", name+" is not reconciled", check),
				"is not reconciled: %s", r.Error)
			if !r.Permanent {
				list[len(list)-1].CausedBy = name
			}
			if lasting {
				list = append(list, unverifiedFindings(v, server)...)
			}
		}
		if r.Unreadable.Count > 0 {
			add(true, "reconcile", name,
				admin.Diagnose("unreadable", name+" cannot open some mailboxes",
					admin.Do("check that the spool is mounted, and only then run "+
						admin.CyrusCommand("reconstruct", "-- MAILBOX")+" for each").On(name),
					check),
				"lists %s that it cannot open and that the map lacks (%s)", admin.Count(r.Unreadable.Count, "mailbox"), r.Unreadable.examples())
		}
		if r.Stray.Count > 0 {
			next := admin.Run(admin.Suggest("mailbox delete-copy", r.Stray.First[0], "--at", word))
			if v.InConflict(fsm.MoveRoot(r.Stray.First[0])) { // these folders may be the ones to keep
				next = admin.Do("first resolve the conflict over the inbox").Run("murderctl mailbox conflicts")
			}
			add(true, "conflict", string(r.Stray.First[0]),
				admin.Diagnose("stray", name+" has folders without their inbox", next),
				"%s has %s of users whose inbox is on another backend, not in the map (%s)", name, admin.Count(r.Stray.Count, "folder"), r.Stray.examples())
		}
		if r.Stale.Count > 0 && slices.ContainsFunc(r.Stale.First, func(n mbox.Name) bool { return !heldBy(v, n, server) }) {
			add(false, "leftover", name,
				admin.Diagnose("stale", name+" keeps stale copies", admin.Do("check its servername"),
					admin.Run(admin.Suggest("mailbox delete-copy", r.Stale.First[0], "--at", word)).
						When("to free the disk space")),
				"keeps stale copies of %s that the map does not place there (%s)", admin.Count(r.Stale.Count, "mailbox"), r.Stale.examples())
		}
	}
	return append(list, duplicateFindings(v, l.duplicates)...)
}

func heldBy(v *fsm.View, name mbox.Name, server mbox.Server) bool {
	e, ok := v.Get(name)
	return ok && e.Location.Server() == server
}
