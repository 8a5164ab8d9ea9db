package move

import (
	"context"
	"fmt"
	"maps"
	"slices"
	"strings"

	"murder/cluster/backends"
	"murder/cluster/moves/balance"
	"murder/cluster/peer/outcome"
	"murder/fsm"
	"murder/internal/mbox"
	"murder/internal/userlist"
)

// Query asks which moves an operator's command means. It has Users, Mailboxes or Undo.
type Query struct {
	Users     []string `json:"users,omitempty"`
	Lines     []int    `json:"lines,omitempty"`  // of the Users in the operator's file, for error messages
	Family    bool     `json:"family,omitempty"` // also those who share folders with them
	Mailboxes []string `json:"mailboxes,omitempty"`
	Only      bool     `json:"only,omitempty"` // without the mailboxes below them
	To        string   `json:"to,omitempty"`   // a servername, or its first label
	Partition string   `json:"partition,omitempty"`
	Undo      string   `json:"undo,omitempty"` // as Control.ID
	Options   Options  `json:"options,omitzero"`
}

// Preview is the response to a Query.
type Preview struct {
	Title       string    `json:"title"`
	Moves       []Planned `json:"moves"`
	Notes       []string  `json:"notes,omitempty"`
	CopySeconds float64   `json:"copy_seconds,omitempty"` // at the rate limit
}

// Planned is a move that has not been submitted.
type Planned struct {
	Request
	Display string `json:"name"` // the user, or the shared mailbox
	Folders int    `json:"folders"`
}

// maxNamed is for how many users a preview looks for relatives, which takes a pass over the map each.
const maxNamed = 10

func (s *Service) preview(ctx context.Context, q Query) (p Preview, err error) {
	v, err := s.admin.Begin(ctx, operation)
	if err != nil {
		return p, err
	}
	settings, ns := s.cfg.Settings(), s.namespace()
	if _, err := q.Options.resolve(settings); err != nil {
		return p, err
	}
	var candidates []Request
	if q.Undo != "" {
		candidates, err = s.reversals(v, q.Undo, &p)
	} else {
		candidates, err = s.named(v, q, &p)
	}
	if err != nil {
		return p, err
	}
	var moves []Request
	for _, r := range candidates {
		if err := checkRequest(v, ns, r); err != nil {
			p.Notes = append(p.Notes, fmt.Sprintf("%s %v", displayName(ns, r.Name), err))
		} else {
			moves = append(moves, r)
		}
	}
	if len(moves) == 0 {
		return p, outcome.Refuse("nothing to move: %s", strings.Join(p.Notes[:min(len(p.Notes), maxNamed)], "; "))
	}
	if err := checkLinks(v, q.Options, moves); err != nil {
		return p, err
	}
	if err := s.checkRoutes(ctx, moves); err != nil {
		return p, err
	}
	if err := s.measure(ctx, v, moves, q.Options.Rate, &p); err != nil {
		return p, err
	}
	notes, err := s.inspect(ctx, moves)
	if err != nil {
		return p, err
	}
	p.Notes = slices.Concat(p.Notes, notes, s.WaitNotes(ctx, q.Options))
	return p, nil
}

// WaitNotes tells a plan's reader why it would not start at once.
func (s *Service) WaitNotes(ctx context.Context, o Options) []string {
	if o.Now {
		return nil
	}
	if wait := s.cfg.MTAWait.Needed(ctx); wait.For > 0 {
		return []string{"the first move starts " + wait.Explain()}
	}
	return nil
}

// named returns the moves of the users and mailboxes in a query.
func (s *Service) named(v *fsm.View, q Query, p *Preview) (moves []Request, err error) {
	to, err := s.backendNamed(q.To)
	if err != nil {
		return nil, err
	}
	p.Title = fmt.Sprintf("move %s to %s", shorten(strings.Join(slices.Concat(q.Users, q.Mailboxes), ", "), 80), to)
	ns, roots := s.namespace(), make(map[mbox.Name]bool)
	var problems userlist.Problems
	lines := make([]int, len(q.Users))
	copy(lines, q.Lines)
	for i, user := range q.Users {
		inbox, err := inboxOf(ns, user)
		if _, exists := v.Get(inbox); err == nil && !exists {
			err = outcome.Refuse("there is no user %s: the map has no %s", user, inbox)
		}
		problems.Add(lines[i], err)
		roots[inbox] = true
	}
	if err := problems.Err(); err != nil {
		return nil, outcome.Refuse("%v", err)
	}
	for _, inbox := range slices.Sorted(maps.Keys(roots)) {
		if !q.Family && len(roots) > maxNamed {
			break
		}
		var staying []string
		for _, relative := range balance.Family(v, ns, inbox) {
			switch e, _ := v.Get(relative); {
			case roots[relative] || e.Location.Server() == to:
			case q.Family:
				roots[relative] = true
			default:
				staying = append(staying, displayName(ns, relative))
			}
		}
		if len(staying) > 0 {
			p.Notes = append(p.Notes, fmt.Sprintf("%s shares folders with %s, who will not be on %s; to move them too, use --family",
				displayName(ns, inbox), shorten(strings.Join(staying, ", "), 200), to))
		}
	}
	for _, text := range q.Mailboxes {
		name, found := mbox.Name(text), false
		if name == "user" || strings.HasSuffix(text, "!user") || name.IsInbox() {
			return nil, outcome.Refuse("%s is not a shared mailbox: use murderctl move user, or murderctl backend drain", name)
		}
		mbox.Subtree(v, name, func(e mbox.Entry) bool {
			if !q.Only || e.Name == name {
				roots[e.Name], found = true, true
			}
			return true
		})
		if !found {
			return nil, outcome.Refuse("there is no mailbox %s: write the name as murderctl mailbox list shows it", name)
		}
	}
	for _, name := range slices.SortedFunc(maps.Keys(roots), mbox.OrderDB.Compare) {
		e, _ := v.Get(name)
		moves = append(moves, Request{Name: name, From: e.Location.Server(), To: to, Partition: q.Partition})
	}
	return moves, nil
}

// backendNamed accepts a servername, or a first label that only one backend has.
func (s *Service) backendNamed(name string) (mbox.Server, error) {
	known := s.admin.Named()
	if current := s.host.State().CurrentName(mbox.Server(name)); slices.Contains(known, current) {
		return current, nil
	}
	matches := slices.DeleteFunc(slices.Clone(known), func(server mbox.Server) bool { return !strings.HasPrefix(string(server), name+".") })
	if len(matches) != 1 {
		return "", outcome.Refuse("%q is not the name of one backend that is registered or configured: see murderctl backend list", name)
	}
	return matches[0], nil
}

// reversals returns the moves that undo a plan or one move.
func (s *Service) reversals(v *fsm.View, id string, p *Preview) (moves []Request, err error) {
	var items []fsm.JobItem
	switch j, wholePlan, err := planNumbered(v, id); {
	case err != nil:
		return nil, err
	case wholePlan && j.Pending() > 0:
		return nil, outcome.Refuse("plan %d has not finished: stop it first with murderctl move abort %[1]d", j.ID)
	case wholePlan:
		p.Title = "undo plan " + id
		v.JobItems(fsm.ItemID{Job: j.ID}, func(it fsm.JobItem) bool { items = append(items, it); return true })
	default:
		it, err := s.find(v, id)
		if err != nil {
			return nil, err
		}
		p.Title, items = "undo move "+backends.MoveID(it.ID), append(items, it)
	}
	for _, it := range items {
		m := statusOf(v, it)
		m.From, m.To = v.Active(v.MoveEnd(m.From)), v.Active(v.MoveEnd(m.To)) // after a failover or a switchover
		switch e, exists := v.Get(m.Mailbox); {
		case m.Step != StepDone:
			p.Notes = append(p.Notes, fmt.Sprintf("%s is left alone: move %s is %s", m.Name, m.ID, m.Step))
		case !exists:
			p.Notes = append(p.Notes, m.Name+" has been deleted")
		case e.Location.Server() != m.To:
			p.Notes = append(p.Notes, fmt.Sprintf("%s is left alone: it has moved on to %s", m.Name, e.Location.Server()))
		default:
			moves = append(moves, Request{Name: m.Mailbox, From: m.To, To: m.From, Partition: decode[params](it.Params).FromPartition})
		}
	}
	return moves, nil
}

// measure asks the sources for the sizes, and fills in the preview's moves.
func (s *Service) measure(ctx context.Context, v *fsm.View, moves []Request, rate uint64, p *Preview) error {
	ns, bySource := s.namespace(), make(map[mbox.Server][]int)
	for i, r := range moves {
		bySource[r.From] = append(bySource[r.From], i)
		p.Moves = append(p.Moves, Planned{Request: r, Display: displayName(ns, r.Name)})
	}
	load := make(map[string]uint64)
	for server, indexes := range bySource {
		groups := make([][]mbox.Name, len(indexes))
		for k, i := range indexes {
			groups[k] = namesOf(records(v, ns, moves[i].Name))
			p.Moves[i].Folders = len(groups[k])
		}
		c, err := s.dial(ctx, server)
		if err != nil {
			return outcome.Refuse("connecting to %s: %v", server, err)
		}
		sizes, err := c.Usage(ctx, groups)
		c.Close()
		if err != nil {
			return fmt.Errorf("reading the sizes at %s: %w", server, err)
		}
		for k, i := range indexes {
			p.Moves[i].Size = sizes[k]
			for _, resource := range fsm.MoveResources(server, moves[i].To) {
				load[resource] += sizes[k]
			}
		}
	}
	if busiest := slices.Max(slices.Collect(maps.Values(load))); rate > 0 && busiest > rate {
		p.CopySeconds = float64(busiest) / float64(rate)
	}
	return nil
}
