package drain

import (
	"cmp"
	"crypto/sha256"
	"encoding/hex"
	"fmt"
	"math"
	"slices"
	"strconv"
	"strings"
	"time"

	"murder/cluster/moves/balance"
	"murder/cluster/moves/move"
	"murder/fsm"
	"murder/internal/mbox"
)

// plan chooses the moves of a site that has been surveyed.
func (s *site) plan() Preview {
	p := Preview{Title: s.query.Goal, Moves: []move.Request{}}
	var plan balance.Plan
	switch s.query.Goal {
	case Drain:
		p.Title, plan = p.Title+" "+string(s.source), balance.Drain(s.input, s.source)
	case Fill:
		p.Title += " " + string(s.targets[0])
		fallthrough
	default:
		plan = balance.Rebalance(s.input)
	}
	p.Families, p.Split, p.Balanced = plan.Families, plan.Split, plan.Balanced
	if len(plan.Moves) > maxMoves {
		s.note("a plan has at most %d moves: repeat the command for the other %d when it has finished", maxMoves, len(plan.Moves)-maxMoves)
		plan.Moves, p.Balanced = plan.Moves[:maxMoves], false
	}

	digest, targets := sha256.New(), map[mbox.Name]mbox.Server{}
	var total Load
	for _, m := range plan.Moves {
		p.Moves, targets[m.Name] = append(p.Moves, move.Request{Name: m.Name, From: m.Server, To: m.To, Size: m.Size}), m.To
		total.add(m.Name, m.Size)
		fmt.Fprintf(digest, "%q %q %q\n", m.Name, m.Server, m.To)
	}
	p.Users, p.Shared, p.Bytes, p.Fingerprint = total.Users, total.Shared, total.Bytes, hex.EncodeToString(digest.Sum(nil))
	p.Backends = s.loads(targets)

	for _, left := range plan.Skipped {
		p.Skipped = append(p.Skipped, Skipped{left.Name, left.Reason})
	}
	for _, e := range s.strays {
		if _, moving := s.HeadedFor(e.Name); e.Location.Server() == s.source && !moving {
			p.Skipped = append(p.Skipped, Skipped{e.Name, s.whyStray(e.Name)})
		}
	}
	p.Notes = s.notes
	return p
}

// maxMoves leaves space in the job tables for the moves of earlier plans.
const maxMoves = fsm.MaxJobItems * 3 / 4

// loads returns what each backend holds before and after the moves to the given targets.
func (s *site) loads(targets map[mbox.Name]mbox.Server) []Backend {
	list, index := make([]Backend, len(s.input.Backends)), map[mbox.Server]*Backend{}
	for i, b := range s.input.Backends {
		list[i], index[b.Server] = Backend{Server: b.Server, Disk: s.disks[b.Server]}, &list[i]
	}
	for _, it := range s.input.Items {
		if b := index[it.Server]; b != nil {
			b.Now.add(it.Name, it.Size)
			index[cmp.Or(targets[it.Name], it.Server)].Then.add(it.Name, it.Size)
		}
	}
	slices.SortFunc(list, func(a, b Backend) int { return cmp.Compare(a.Server, b.Server) })
	return list
}

func (s *site) whyStray(name mbox.Name) string {
	// Cyrus: mboxname.c, the last level of a deleted mailbox is the time of the deletion in hex.
	seconds, err := strconv.ParseInt(string(name[strings.LastIndexByte(string(name), '.')+1:]), 16, 64)
	if s.Namespace.IsDeleted(name) && err == nil {
		return "deleted on " + time.Unix(seconds, 0).Format(time.DateOnly) + "; cyr_expire -D on the backend removes it"
	}
	return "its owner's inbox is not on this backend; see murderctl doctor"
}

// canApply reports whether an earlier plan still fits the map: all its moves are possible, and a drain misses nobody.
func (s *site) canApply(p Preview) bool {
	listed := map[mbox.Name]bool{}
	for _, m := range p.Moves {
		if listed[m.Name] = true; s.Check(m) != nil || s.closed(m.To) != "" {
			return false
		}
	}
	for _, left := range p.Skipped {
		listed[left.Name] = true
	}
	return len(p.Moves) == maxMoves || !slices.ContainsFunc(s.input.Items, func(it balance.Item) bool {
		_, moving := s.HeadedFor(it.Name)
		return it.Server == s.source && !listed[it.Name] && !moving
	})
}

// switchSeconds is about how long a move takes apart from copying. A backend switches one user at a time.
const switchSeconds = 1

// estimate sets the least time that the limits allow.
func (p *Preview) estimate(l fsm.JobLimits) {
	p.Seconds, p.Windows = float64(max(len(p.Moves)-1, 0))*float64(l.Interval)/1000, 0
	from, to := map[mbox.Server]Load{}, map[mbox.Server]Load{}
	add := func(loads map[mbox.Server]Load, server mbox.Server, m move.Request) {
		load := loads[server]
		load.add(m.Name, m.Size)
		loads[server], p.Seconds = load, max(p.Seconds, switchSeconds*float64(load.Users+load.Shared))
		if l.Rate > 0 {
			p.Seconds = max(p.Seconds, float64(load.Bytes)/float64(l.Rate))
		}
	}
	for _, m := range p.Moves {
		add(from, m.From, m)
		add(to, m.To, m)
	}
	const day = 24 * 60
	if minutes := (l.WindowEnd + day - l.WindowStart) % day; minutes > 0 {
		p.Windows = int(math.Ceil(p.Seconds / 60 / float64(minutes)))
	}
}
