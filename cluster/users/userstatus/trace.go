package userstatus

import (
	"cmp"
	"context"
	"fmt"
	"net/http"
	"slices"
	"strings"
	"time"

	"murder/cluster/admin"
	"murder/cluster/peer/identity"
	"murder/cluster/service"
	"murder/internal/mbox"
	"murder/internal/recent"
)

const (
	maxSimilar = 10
	maxGaps    = 3 // for each frontend

	// traceLimit ends a search before the console's request, which has a minute, so that what it has found is reported.
	traceLimit = 45 * time.Second
	// How long a frontend reads its files in one call: traceScan within the 3 s of a survey, and briefScan within askLimit.
	traceScan = 2 * time.Second
	briefScan = time.Second
)

func (s *Service) traceRoute() admin.Route {
	return admin.TraceMail.HandleRequest(func(ctx context.Context, r *http.Request, _ admin.None) (admin.Trace, error) {
		q, err := parseTraceQuery(r.URL.Query())
		if err != nil {
			return admin.Trace{}, err
		}
		return s.trace(ctx, q)
	})
}

func (s *Service) trace(ctx context.Context, q admin.TraceQuery) (admin.Trace, error) {
	if !s.host.Member() {
		return admin.Trace{}, service.ErrNotMember
	}
	if !seesMail(s.host.Role) {
		return admin.Trace{}, &admin.Error{Code: http.StatusForbidden, Message: "an agent cannot trace messages",
			Hint: "run the command on a coordinator or a frontend"}
	}

	if q.Unprotected != "" {
		var err error
		if q.Unprotected, err = s.findBackend(q.Unprotected); err != nil {
			return admin.Trace{}, err
		}
	}

	survey := searchInRounds(ctx, q, func(ctx context.Context, req traceRequest) service.Surveyed[traceReport] {
		return service.Survey(ctx, s.host, callTrace, req)
	})

	t := mergeTrace(q, survey)
	if q.Unprotected == "" { // that list is fetched in many pages
		s.markDuplicates(ctx, t.Deliveries)
	}
	return t, nil
}

// findBackend returns the name that records have. An empty list for a mistyped one would say that no mail is missing.
func (s *Service) findBackend(typed string) (string, error) {
	v := s.host.State()

	for b := range v.RegisteredBackends {
		if strings.EqualFold(string(b.Name), typed) {
			return string(b.Name), nil
		}
	}
	if from := s.cfg.UnprotectedFrom(v, mbox.Server(typed)); !from.IsZero() { // it has been removed since its failover
		return typed, nil
	}
	return "", badTrace("%q is not a registered backend: see murderctl backend replica list", typed)
}

// seesMail reports whether a node may learn who writes to whom. Those that may can log in as any user anyway.
func seesMail(role identity.Role) bool {
	return role == identity.Coordinator || role == identity.Frontend
}

// gap is a period whose records may be lost.
type gap struct {
	Since time.Time `json:"since"`
	Until time.Time `json:"until"`
}

// mergeGaps joins periods that overlap, and the oldest ones beyond maxGaps. It returns the newest first.
func mergeGaps(periods []recent.Period) (gaps []gap) {
	slices.SortFunc(periods, func(a, b recent.Period) int { return b.Until.Compare(a.Until) })
	for _, p := range periods {
		switch n := len(gaps); {
		case n == 0 || n < maxGaps && p.Until.Before(gaps[n-1].Since):
			gaps = append(gaps, gap(p))
		case p.Since.Before(gaps[n-1].Since):
			gaps[n-1].Since = p.Since
		}
	}
	return gaps
}

func (r *traceReport) warnings() (list []string) {
	if !r.TimedOut.IsZero() {
		list = append(list, fmt.Sprintf("The search on %s timed out, and reached back to %s. For older records, search until that time.",
			r.Source.Node, timeText(r.TimedOut.Add(time.Second)))) // rounded up, so that the next search skips nothing
	}
	for _, g := range r.Gaps {
		list = append(list, fmt.Sprintf("After a crash or a disk problem, %s may lack records from %s to %s.",
			r.Source.Node, timeText(g.Since), timeText(g.Until)))
	}
	if r.Unsaved != "" {
		list = append(list, fmt.Sprintf("%s cannot save its records, so a restart would lose the latest: %s.", r.Source.Node, r.Unsaved))
	}
	return list
}

func (s *Service) traceFindings() []admin.Finding {
	why := s.Recent.Unsaved()
	if why == "" {
		return nil
	}
	return []admin.Finding{{Level: admin.LevelProblem, Kind: "trace", Subject: s.host.ID, Detail: why,
		Impact: "Mail is not affected, but a restart would lose the latest records of deliveries.",
		Diagnosis: admin.Diagnose("unsaved", s.host.ID+" cannot save its trace records",
			admin.Do("free space on the disk of "+s.cfg.TraceDir).On(s.host.ID).When("if the disk is nearly full"),
			admin.Do("make that directory and its files writable for murderd, which retries every second").On(s.host.ID).When("otherwise"))}}
}

func (s *Service) describe(records []recent.Delivery) (list []admin.Delivery) {
	for _, d := range records {
		via, reply := "lmtp", replyText(d.Code, d.Text)
		switch {
		case d.Lookup:
			via, reply = "socketmap", "socketmap: "+d.Text
		case d.Protocol == "imap":
			via, reply = "imap", "OK, to an IMAP command that saved, copied or moved messages"
		case d.Protocol != "":
			via, reply = d.Protocol, "OK, to an upload"
		}

		queueID, _, _ := strings.Cut(d.QueueIDs, " ")
		list = append(list, admin.Delivery{At: d.At, Node: s.host.ID, Result: resultOf(d.Code), Reply: reply, Size: d.Size,
			Backend: d.Backend, Peer: peerText(d.Peer), Via: via, From: d.From, To: d.To, User: d.User,
			MessageID: d.MessageID, QueueID: queueID, Session: d.Session, Unprotected: d.Unprotected, DateHash: d.DateHash})
	}
	return list
}

func mergeTrace(q admin.TraceQuery, survey service.Surveyed[traceReport]) admin.Trace {
	t := admin.Trace{Deliveries: []admin.Delivery{}, Frontends: []admin.TraceSource{}, Missing: survey.Missing, Only: survey.Only}
	for _, r := range survey.Items {
		t.Frontends = append(t.Frontends, r.Source)
		t.Deliveries = append(t.Deliveries, r.Deliveries...)
		t.Similar = append(t.Similar, r.Similar...)
		t.Warnings = append(t.Warnings, r.warnings()...)
		t.TimedOut = t.TimedOut || !r.TimedOut.IsZero()
	}

	t.More = len(t.Deliveries) > q.Limit
	t.Deliveries, t.Similar = newest(t.Deliveries, q.Limit), newest(t.Similar, maxSimilar)
	t.Notes = coverage(t.Frontends, slices.ContainsFunc(survey.Items, func(r traceReport) bool { return len(r.Gaps) > 0 }))
	byMessage := cmp.Or(q.Any, q.MessageID, q.QueueID, q.From) != ""
	if len(t.Deliveries)+len(t.Similar) == 0 && byMessage && q.Unprotected == "" {
		t.Notes = append(t.Notes, "The message may still be in the MTA's queue. A deferred or refused recipient is recorded without IDs, "+
			"and by the socketmap without a sender: search by recipient alone too.")
	}
	return t
}

func newest(list []admin.Delivery, limit int) []admin.Delivery {
	slices.SortStableFunc(list, func(a, b admin.Delivery) int { return b.At.Compare(a.At) })
	return list[:min(len(list), limit)]
}

// coverage says since when the records of all these frontends are complete.
func coverage(sources []admin.TraceSource, gaps bool) []string {
	if len(sources) == 0 {
		return []string{"No frontend has responded."}
	}

	since := slices.MaxFunc(sources, func(a, b admin.TraceSource) int { return a.Since.Compare(b.Since) }).Since
	complete := "complete"
	if gaps {
		complete = "otherwise complete"
	}
	notes := []string{fmt.Sprintf("The records of %s are %s since %s.", admin.Count(len(sources), "frontend"), complete, timeText(since))}

	refusals := slices.MaxFunc(sources, func(a, b admin.TraceSource) int { return a.RefusedSince.Compare(b.RefusedSince) }).RefusedSince
	if refusals.Sub(since) > time.Second {
		notes = append(notes, "Those of refused recipients are complete only since "+timeText(refusals)+".")
	}
	if slices.ContainsFunc(sources, func(s admin.TraceSource) bool { return s.Bypassed }) {
		notes = append(notes, "Mail that the transport map sends directly to a backend is not recorded.")
	}
	return notes
}

func timeText(t time.Time) string { return t.Local().Format(time.DateTime + " MST") }
