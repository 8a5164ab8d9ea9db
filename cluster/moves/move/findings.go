package move

import (
	"fmt"
	"slices"
	"strings"
	"time"

	"murder/cluster/admin"
	"murder/fsm"
	"murder/internal/mbox"
)

const (
	maxFindings = 10 // about the failed or stuck moves of one plan; the job runner reports the total
	// stuckAfter is how long a switch may be interrupted before that is reported. Logins fail after as long.
	stuckAfter = 15 * time.Second
)

// findings names the moves that need attention, on the leader only so that each appears once.
func (s *Service) findings() (list []admin.Finding) {
	if _, err := s.host.Leading(); err != nil {
		return nil
	}
	v := s.host.State()
	for j := range v.Jobs {
		if isPlan(j) {
			list = append(list, s.findingsOf(v, j)...)
		}
	}
	return list
}

func (s *Service) findingsOf(v *fsm.View, j fsm.Job) (list []admin.Finding) {
	type group struct {
		first Status
		count int
	}
	var waiting group
	kept, named := map[mbox.Server]*group{}, s.admin.Named()
	var sources []mbox.Server
	v.JobItems(fsm.ItemID{Job: j.ID}, func(it fsm.JobItem) bool {
		if it.Error == "" || it.State == fsm.ItemAborted {
			return true
		}
		m, verdict, verb, urgency := statusOf(v, it), "", "", ""
		switch {
		case succeeded(it):
			if kept[m.From] == nil {
				kept[m.From], sources = &group{first: m}, append(sources, m.From)
			}
			kept[m.From].count++
		case m.Step == StepSuspect:
			verdict, verb = "suspect", "is suspect"
		case it.State == fsm.ItemFailed:
			verdict, verb = "failed", "has failed"
		case it.Step == fsm.MoveSwitching && s.host.Now().Sub(m.Since) > stuckAfter:
			verdict, verb, urgency = "stuck", "is stuck in the switch, and the user has no access", admin.UrgencyNow
		case strings.HasPrefix(it.Error, waitingForReplica):
			if waiting.count++; waiting.count == 1 {
				waiting.first = m
			}
		}
		if verb != "" && len(list) < maxFindings {
			list = append(list, admin.Finding{Level: admin.LevelProblem, Kind: "move", Subject: m.Name,
				Diagnosis: admin.Diagnose(verdict, "The move of "+m.Name+" "+verb, admin.Run("murderctl move show "+m.ID)),
				Urgency:   urgency, Detail: fmt.Sprintf("the move from %s to %s %s: %s", m.From, m.To, verb, m.Error)})
		}
		return true
	})
	if waiting.count > 0 {
		backend := waiting.first.To
		if strings.HasPrefix(waiting.first.Error, waitingForSource) {
			backend = waiting.first.From
		}
		list = append(list, admin.Finding{Level: admin.LevelNotice, Kind: "move", Subject: string(backend),
			Diagnosis: admin.Diagnose("waiting", "Moves wait for the replica of "+string(backend),
				admin.Run("murderctl backend replica list")),
			Detail: fmt.Sprintf("%d moves of plan %d are %s", waiting.count, j.ID, waiting.first.Error)})
	}
	for _, source := range sources {
		if g := kept[source]; slices.Contains(named, source) {
			list = append(list, admin.Finding{Level: admin.LevelNotice, Kind: "leftover", Subject: string(source),
				Detail: fmt.Sprintf("the cleanup of %d moves of plan %d is incomplete; for %s, %s", g.count, j.ID, g.first.Name, g.first.Error),
				Diagnosis: admin.Diagnose("old-files", "Moves have left files on "+string(source),
					admin.Run(fmt.Sprint("murderctl move status ", j.ID)),
					admin.See("docs/guides/moving.md#old-files"))})
		}
	}
	return list
}
