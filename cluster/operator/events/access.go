package events

import (
	"cmp"
	"fmt"
	"slices"
	"strings"
	"sync"
	"time"

	"murder/cluster/admin"
	"murder/cluster/admin/names"
	"murder/fsm"
	"murder/internal/auth"
	"murder/internal/mbox"
)

const (
	// opened begins the text of each record of access. The rest of its action is the kind of reader: see fsm's share.
	opened = "was opened"
	// A record stands for all repetitions within a period.
	privilegedPeriod = time.Hour
	userPeriod       = 24 * time.Hour
	// maxDetailed limits a reader's open records for one owner. One more stands for all further folders and addresses.
	maxDetailed = 20
	maxVisits   = 50_000
)

// disclosures are the administrative actions that can give mail to another person.
var disclosures = []string{"exported", "restored from a mail backup", "undeleted"}

// visit is a kind of access that has one record in each period.
type visit struct {
	reading
	subject, text, from string
}

type reading struct {
	by    string
	owner mbox.UserID
}

type tally struct {
	first       int64 // identifies the record
	count       int
	last, until time.Time
}

// visits are the records whose period has not ended.
type visits struct {
	mu       sync.Mutex
	open     map[visit]*tally
	detailed map[reading]int
}

// visitOf words an access. It returns false for a shared mailbox, and for one's own.
func visitOf(ns mbox.Namespace, a auth.Access) (v visit, period time.Duration, _ bool) {
	mailbox := cmp.Or(a.Mailbox, ns.Inbox(mbox.UserID(a.Name)))
	v = visit{reading: reading{a.Name, ns.SyncOwner(mailbox)}, subject: string(mailbox), from: strings.ToUpper(a.Protocol) + ", " + a.Client.Unmap().String()}
	switch period = privilegedPeriod; {
	case a.Routine:
		v.reading, v.subject, v.text = reading{by: a.By}, "a user's mailbox", opened+" by a proxy (routine login)"
		return v, period, true
	case a.ByAdmin:
		v.by, v.text = a.By, opened+" by an administrator (logged in as "+a.Name+")"
	case a.Mailbox == "":
		v.by, v.text = a.By, opened+" by a proxy (logged in as "+a.Name+")"
	case a.Admin:
		v.text = opened + " by an administrator"
	default:
		v.text, period = opened+" by another user", userPeriod
	}
	return v, period, v.owner != "" && string(v.owner) != v.by
}

// Opened implements auth.Config.Audit. It never waits for the cluster or the disk.
func (s *Service) Opened(a auth.Access) {
	v, period, foreign := visitOf(s.Namespace, a)
	if !foreign {
		return
	}
	now := s.host.Now()
	s.visits.mu.Lock()
	defer s.visits.mu.Unlock()

	if s.visits.open[v] == nil && s.visits.detailed[v.reading] >= maxDetailed {
		v.from, v.text = "", fsm.AuditRecord{Text: v.text}.Action()+" (further folders or addresses)"
		if v.owner != "" {
			v.subject = string(s.Namespace.Inbox(v.owner))
		}
	}
	if t := s.visits.open[v]; t != nil {
		t.count, t.last = t.count+1, now
		return
	}

	if s.visits.open == nil {
		s.visits.open, s.visits.detailed = make(map[visit]*tally), make(map[reading]int)
	}
	t := &tally{first: s.outbox.nextAt(now), count: 1, until: now.Add(period)}
	if len(s.visits.open) < maxVisits { // beyond that, repetitions get records of their own
		s.visits.open[v] = t
		s.visits.detailed[v.reading]++
	}
	s.recordVisit(v, *t)
}

// recordVisit leaves a first record unfinished, because only such a one can be updated with the count.
func (s *Service) recordVisit(v visit, t tally) {
	e := admin.SiteEvent{Kind: fsm.AuditAccess, By: v.by, From: v.from, Subject: v.subject, Text: v.text}
	if t.count > 1 {
		counted := fmt.Sprintf("%s (%s until %s)", v.text, admin.Count(t.count, "time"), t.last.UTC().Format(time.RFC3339))
		e.Result, e.Text = admin.ResultOK, strings.Replace(counted, ") (", ", ", 1)
	}
	if s.host.State().ClusterVersion() < fsm.Version8 { // 0.6.0 would drop other records for it
		e.Kind = admin.EventAdmin
	}
	s.enqueue(t.first, e)
}

// closeVisits records the counts of the periods that end before a time. Counts must leave the outbox to first records, so
// those that find no space wait for the next call.
func (s *Service) closeVisits(before time.Time) {
	s.visits.mu.Lock()
	defer s.visits.mu.Unlock()
	space := maxPending/2 - len(s.outbox.pending())
	for v, t := range s.visits.open {
		if t.until.After(before) || t.count > 1 && space <= 0 {
			continue
		}
		if t.count > 1 {
			s.recordVisit(v, *t)
			space--
		}
		delete(s.visits.open, v)
		if s.visits.detailed[v.reading]--; s.visits.detailed[v.reading] == 0 {
			delete(s.visits.detailed, v.reading)
		}
	}
}

// readsOf returns a test for the events that have given another person a user's mail. Names may be as they were typed.
func (s *Service) readsOf(name string) func(admin.SiteEvent) bool {
	root := func(n mbox.Name) mbox.Name {
		if owner := s.Namespace.SyncOwner(n); owner != "" {
			return s.Namespace.Inbox(owner)
		}
		return n
	}
	wanted := make(map[mbox.Name]bool)
	for _, n := range names.Spellings(s.Namespace, name, true) {
		wanted[root(n)] = true
	}
	isWanted := func(n mbox.Name) bool { return wanted[root(n)] }

	return func(e admin.SiteEvent) bool {
		if e.Kind == admin.EventAccess {
			return isWanted(mbox.Name(e.Subject))
		}
		action := fsm.AuditRecord{Text: e.Text}.Action()
		return slices.ContainsFunc(disclosures, func(d string) bool { return strings.HasSuffix(action, d) }) &&
			slices.ContainsFunc(names.Spellings(s.Namespace, e.Subject, true), isWanted)
	}
}

// Readers returns the latest committed records of access to a user's mail.
func (s *Service) Readers(inbox mbox.Name) []admin.SiteEvent {
	return auditLog(s.host.State(), s.readsOf(string(inbox)), defaultLimit)
}
