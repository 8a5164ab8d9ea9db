package migration

import (
	"fmt"
	"strings"
	"time"

	"murder/cluster/admin"
	"murder/fsm"
)

// findingKind is the Kind of findings about a migration.
const findingKind = "migration"

// alarmAfter is how long the old master may be away before somebody should know.
const alarmAfter = 5 * time.Second

// frontendsAfter is the same if Cyrus frontends are known to follow it: users lose mail meanwhile.
const frontendsAfter = 2 * time.Second

// hangs reports whether the old master keeps the stream open and answers nothing.
func hangs(s admin.MigrationStatus) bool {
	return s.Stream == admin.StreamFollowing && s.Late > alarmAfter
}

// Findings are what an operator should know of the migration.
func (g *Gate) Findings() (list []admin.Finding) {
	s := g.Status()
	g.mu.Lock()
	lost := g.lost
	g.mu.Unlock()
	add := func(level, subject string, d admin.Diagnosis, format string, args ...any) {
		list = append(list, admin.Finding{Level: level, Kind: findingKind, Subject: subject, Diagnosis: d, Detail: fmt.Sprintf(format, args...)})
	}
	urgent := func() { list[len(list)-1].Urgency = admin.UrgencyNow }
	away := !lost.IsZero() && time.Since(lost) > alarmAfter
	for _, b := range s.Backends {
		if b.SignOnProblem != "" && g.Phase().Decides() {
			add(admin.LevelProblem, b.Server,
				admin.Diagnose("login-fails", b.Server+" cannot authenticate to this cluster",
					admin.Do(nextSignOn)),
				"it cannot authenticate to this cluster, so it could not create or move mailboxes after the switch (%s)", b.SignOnProblem)
		}
	}
	switch s.Phase {
	case admin.PhaseFollow:
		list = append(list, abandonedReservations(g.Copy.View())...)
		if hangs(s) {
			lost, away = time.Now().Add(-s.Late), true
		}
		if err := g.lostMap(); err != nil {
			add(admin.LevelProblem, s.Master,
				admin.Diagnose("map-lost", "The old master has lost its map", shrunkSteps...),
				"the old master is authoritative but has lost its map: mailboxes cannot be created, moved or shared (%v)", err)
			urgent()
		} else if away {
			add(admin.LevelProblem, s.Master,
				admin.Diagnose("master-down", "The old master is down", admin.Do("restart the old master"),
					admin.Run("murderctl migrate takeover --old-is-gone").When("if it is permanently lost")),
				"the old master is authoritative but has not been followed for %s: mailboxes cannot be created, moved or shared (%s)", time.Since(lost).Round(time.Second), s.Problem)
			urgent()
		}
		for _, b := range s.Backends {
			if b.Refused.Count > 0 {
				add(admin.LevelNotice, b.Server,
					admin.Diagnose("would-refuse", "Writes of "+b.Server+" would be refused",
						admin.Run("murderctl migrate status")),
					"%d of its writes would be refused if this cluster were authoritative, most recently for %s", b.Refused.Count, b.Names[len(b.Names)-1])
			}
		}
	case admin.PhaseLead:
		apart := g.Phase().apart(g.Copy.View())
		if apart {
			add(admin.LevelProblem, s.Master,
				admin.Diagnose("apart", "The old master has run without this cluster", apartSteps...),
				"the old master ran without this cluster and changed %s", admin.Count(g.differs(), "mailbox"))
		}
		owes := s.Owed > 0 && time.Since(s.OwedSince) > alarmAfter && !apart
		behind, all := g.behindFrontends()
		names := strings.Join(behind, ", ")
		switch {
		case names != "" && (owes || !lost.IsZero() && time.Since(lost) > frontendsAfter):
			add(admin.LevelProblem, names,
				admin.Diagnose("frontends-behind", "The old master is out of date",
					admin.Do("start the old master, or switch the Cyrus frontends to this cluster: "+nextFrontend)),
				"still follows the old master, which is out of date: it bounces mail for new users (%s)", orElse(s.Problem, "it does not respond"))
			urgent()
		case all && (away || owes):
			add(admin.LevelNotice, s.Master,
				admin.Diagnose("master-unused", "The old master is out of date",
					admin.Do("start the old master if you may need to roll back")),
				"the old master is out of date for %d names; all frontends follow this cluster (%s)", s.Owed, orElse(s.Problem, "it does not respond"))
		case away || owes:
			add(admin.LevelProblem, s.Master,
				admin.Diagnose("master-behind", "The old master is out of date",
					admin.Do("start the old master, or switch Cyrus frontends to this cluster: set mupdate_server, then send SIGHUP")),
				"the old master is out of date for %d names: Cyrus frontends that still follow it bounce mail for new users (%s)", s.Owed, orElse(s.Problem, "it does not respond"))
		}
		for _, b := range s.Backends {
			if b.Direct.Count > 0 && time.Since(b.Direct.Last) < directLately {
				add(admin.LevelNotice, b.Server,
					admin.Diagnose("direct", b.Server+" still writes to the old master",
						admin.Do("switch its writes to this cluster, as this shows").Run("murderctl migrate status")),
					"it still writes directly to the old master, most recently %s ago", time.Since(b.Direct.Last).Round(time.Second))
			}
		}
	}
	return list
}

// abandonedReservations names interrupted creations. While the old master is authoritative, their reservations never expire.
func abandonedReservations(v *fsm.View) []admin.Finding {
	const abandonedAfter, maxListed = 45 * time.Second, 20

	var list []admin.Finding
	for h := range v.Holds {
		age := time.Duration(v.Clock()-h.Since) * time.Millisecond
		if h.Transfer || age < abandonedAfter || len(list) == maxListed {
			continue
		}

		e, _ := v.Get(h.Name)
		list = append(list, admin.Finding{Level: admin.LevelProblem, Kind: findingKind, Subject: string(h.Name),
			Detail: fmt.Sprintf("has been reserved at the old master for %s; its creation may have been interrupted", age.Round(time.Second)),
			Diagnosis: admin.Diagnose("reserved", string(h.Name)+" stays reserved",
				admin.Do("look for the mailbox").On(string(e.Location.Server())),
				admin.Run(admin.Suggest("mailbox release", h.Name)).When("if it is not there"))})
	}
	return list
}
