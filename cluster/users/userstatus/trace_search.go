package userstatus

import (
	"cmp"
	"context"
	"slices"
	"time"

	"murder/cluster/admin"
	"murder/cluster/peer/identity"
	"murder/cluster/service"
	"murder/internal/mbox"
	"murder/internal/recent"
)

// traceRequest is one round of a search. A week of records can take longer to read than one call between nodes may.
type traceRequest struct {
	admin.TraceQuery
	// Resume is set after the first round. It has the nodes that have not finished.
	Resume map[string]unsearched `json:"resume,omitempty"`
}

// unsearched is what a frontend has yet to read, by recent.Kind. A kind that is finished is zero.
type unsearched [2]struct {
	recent.Position
	Found int `json:"found"` // so far
}

// traceReport is one frontend's part of a trace.
type traceReport struct {
	Source     admin.TraceSource `json:"source"`
	Deliveries []admin.Delivery  `json:"deliveries"` // one more than the limit, if there are more
	Similar    []admin.Delivery  `json:"similar"`
	TimedOut   time.Time         `json:"timed_out,omitzero"` // older records were not searched
	Rest       unsearched        `json:"rest,omitzero"`
	Gaps       []gap             `json:"gaps,omitempty"`
	Unsaved    string            `json:"unsaved,omitempty"`
}

// searchInRounds repeats a survey while frontends make progress. One that stalls or fails keeps its TimedOut.
func searchInRounds(ctx context.Context, q admin.TraceQuery,
	survey func(context.Context, traceRequest) service.Surveyed[traceReport]) service.Surveyed[traceReport] {
	ctx, cancel := context.WithTimeout(ctx, traceLimit)
	defer cancel()

	all := survey(ctx, traceRequest{TraceQuery: q})
	resume := make(map[string]unsearched)
	for _, r := range all.Items {
		if !r.TimedOut.IsZero() {
			resume[r.Source.Node] = r.Rest
		}
	}

	for len(resume) > 0 && ctx.Err() == nil {
		round := survey(ctx, traceRequest{q, resume})

		next := make(map[string]unsearched)
		for _, older := range round.Items {
			node := older.Source.Node
			before, asked := resume[node]
			if !asked { // it was not asked to continue
				continue
			}
			i := slices.IndexFunc(all.Items, func(r traceReport) bool { return r.Source.Node == node })
			all.Items[i].extend(older, q.Limit+1)
			if moved := older.Rest[0].File != before[0].File || older.Rest[1].File != before[1].File; moved && !older.TimedOut.IsZero() {
				next[node] = older.Rest
			}
		}
		resume = next
	}
	return all
}

// extend adds the report of the next round.
func (r *traceReport) extend(older traceReport, limit int) {
	r.Source.Since = cmp.Or(older.Source.Since, r.Source.Since)
	r.Source.RefusedSince = cmp.Or(older.Source.RefusedSince, r.Source.RefusedSince)
	r.Deliveries = newest(append(r.Deliveries, older.Deliveries...), limit)
	r.Similar = newest(append(r.Similar, older.Similar...), maxSimilar)
	r.TimedOut = older.TimedOut

	var periods []recent.Period
	for _, g := range slices.Concat(r.Gaps, older.Gaps) {
		periods = append(periods, recent.Period(g))
	}
	r.Gaps = mergeGaps(periods)
}

// searchRecords returns this node's report, also while it is drained, or none if it is no frontend.
func (s *Service) searchRecords(ctx context.Context, _ identity.Member, req traceRequest) ([]traceReport, error) {
	q := req.TraceQuery
	if err := checkTraceQuery(q); err != nil || s.cfg.Recipient == nil {
		return nil, err
	}

	m := newMatcher(q, s.cfg.Recipient)
	if q.Unprotected != "" && q.Since.IsZero() {
		m.unprotectedFrom = s.cfg.UnprotectedFrom(s.host.State(), mbox.Server(q.Unprotected))
	}

	refusals := s.scan(ctx, traceScan/4, recent.Refusals, m, req)
	deliveries := s.scan(ctx, traceScan*3/4, recent.Deliveries, m, req)
	r := traceReport{
		Source:     admin.TraceSource{Node: s.host.ID, Since: deliveries.Since, RefusedSince: refusals.Since, Bypassed: s.cfg.Bypassed()},
		Deliveries: newest(s.describe(slices.Concat(deliveries.matching, refusals.matching)), q.Limit+1),
		Similar:    newest(s.describe(slices.Concat(deliveries.similar, refusals.similar)), maxSimilar),
		Gaps:       mergeGaps(slices.Concat(deliveries.Gaps, refusals.Gaps)),
		Unsaved:    s.Recent.Unsaved(),
	}
	for kind, part := range []scanned{recent.Deliveries: deliveries, recent.Refusals: refusals} {
		if !part.TimedOut {
			continue
		}
		r.Rest[kind].Position, r.Rest[kind].Found = part.Rest, part.count
		if part.Since.After(r.TimedOut) {
			r.TimedOut = part.Since
		}
	}
	return []traceReport{r}, nil
}

// scanned is what a round has found in one kind of records.
type scanned struct {
	recent.Coverage
	matching, similar []recent.Delivery
	count             int // of matches, with those of earlier rounds
}

func (s *Service) scan(ctx context.Context, within time.Duration, kind recent.Kind, m *matcher, req traceRequest) (found scanned) {
	ctx, cancel := context.WithTimeout(ctx, within)
	defer cancel()

	rest := req.Resume[s.host.ID][kind]
	found.count = min(max(rest.Found, 0), req.Limit)
	each := func(d *recent.Delivery) bool {
		switch {
		case m.matches(d):
			found.matching = append(found.matching, d.Clone())
			found.count++
		case d.Unknown && len(found.similar) < maxSimilar && m.resembles(d):
			found.similar = append(found.similar, d.Clone())
		}
		return found.count <= req.Limit
	}

	q := recent.Query{Period: recent.Period{Since: cmp.Or(m.unprotectedFrom, m.since), Until: m.until}, Wanted: m.wants}
	switch {
	case req.Resume == nil:
		found.Coverage = s.Recent.Scan(ctx, kind, q, each)
		found.Since = cmp.Or(found.Since, s.started)
	case rest.File != 0:
		found.Coverage = s.Recent.Resume(ctx, kind, q, rest.Position, each)
	}
	return found
}
