package handover

import (
	"cmp"
	"slices"
	"time"

	"murder/cluster/peer/transport"
)

const (
	// slowFlush is the latency from which a disk counts as slow. A CREATE then takes about half a second.
	slowFlush = 100 * time.Millisecond
	// slowerBy keeps leadership from moving between disks that are all close to slowFlush.
	slowerBy = 4

	// reportLinkAfter lets the other voters' probes notice a server that has failed, which is no bad link.
	reportLinkAfter = 10 * time.Second

	// Writes pause during an attempt, so failed ones become rarer.
	firstRetry = 5 * time.Second
	lastRetry  = 5 * time.Minute
)

// reason is why a leader hands over. The zero value means that it stays.
type reason struct {
	text    string
	confirm time.Duration // how long it must hold first
	pause   time.Duration // after this node's previous handover
}

var (
	tieBreaker = reason{text: "it is a tie-breaker", pause: 10 * time.Second}
	// When shared storage slows down, the other voters' reports follow within confirm.
	slowDisk = reason{text: "its disk is slow", confirm: 4 * time.Second, pause: 5 * time.Minute}
	// So do their probes of a server that has failed.
	badLink = reason{text: "it does not reach a server of a pair", confirm: 15 * time.Second, pause: time.Minute}
)

type candidate struct {
	id string
	transport.Fitness
}

// Preference ranks a voter as the next leader. Higher is better.
func Preference(f transport.Fitness) uint64 {
	var rank uint64
	if !f.TieBreaker {
		rank += 2
	}
	if f.Flush < slowFlush {
		rank++
	}
	return rank
}

// choose returns the voter that should lead instead of this one. It returns failed, the target of the last attempt, only if no
// other qualifies.
func choose(own transport.Fitness, voters []candidate, failed string) (to string, why reason) {
	better := slices.DeleteFunc(slices.Clone(voters), func(c candidate) bool { return reasonToYield(own, c.Fitness) == reason{} })
	if len(better) > 1 {
		better = slices.DeleteFunc(better, func(c candidate) bool { return c.id == failed })
	}
	if len(better) == 0 {
		return "", reason{}
	}

	best := slices.MaxFunc(better, func(a, b candidate) int { return cmp.Compare(Preference(a.Fitness), Preference(b.Fitness)) })
	return best.id, reasonToYield(own, best.Fitness)
}

// reasonToYield gives a reason only if other misses fewer servers, or as many and has a higher Preference. So handovers cannot
// form a cycle.
func reasonToYield(own, other transport.Fitness) reason {
	switch {
	case other.Unreached < own.Unreached && other.Reached > own.Reached:
		return badLink
	case other.Unreached > own.Unreached:
	case own.TieBreaker && !other.TieBreaker && !muchSlower(other.Flush, own.Flush):
		return tieBreaker
	case own.TieBreaker == other.TieBreaker && muchSlower(own.Flush, other.Flush):
		return slowDisk
	}
	return reason{}
}

// muchSlower reports whether disk a is slow, and b is known to be fast.
func muchSlower(a, b time.Duration) bool {
	return a >= slowFlush && b > 0 && b < slowFlush && a >= slowerBy*b
}

// pacing decides when to act on a reason.
type pacing struct {
	term  uint64
	why   reason
	since time.Time // why has held in this term

	lastAttempt time.Time
	// An attempt has failed if the term goes on. Both fields are zero before the term's first attempt.
	failed string
	retry  time.Duration
}

func (p *pacing) observe(term uint64, why reason, now time.Time) {
	if term != p.term {
		*p = pacing{term: term, lastAttempt: p.lastAttempt}
	}
	if why != p.why {
		p.why, p.since = why, now
	}
}

func (p *pacing) due(now time.Time) bool {
	return p.why != reason{} && now.Sub(p.since) >= p.why.confirm && now.Sub(p.lastAttempt) >= cmp.Or(p.retry, p.why.pause)
}

func (p *pacing) attempted(to string, now time.Time) {
	p.lastAttempt, p.failed, p.retry = now, to, min(max(2*p.retry, firstRetry), lastRetry)
}
