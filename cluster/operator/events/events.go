// Package events lists what has happened lately. It keeps the audit log, and merges it with the history of the map and
// with what each node has observed since it started.
package events

import (
	"cmp"
	"context"
	"net/http"
	"slices"
	"strconv"
	"strings"
	"sync/atomic"
	"time"

	"murder/cluster/admin"
	"murder/cluster/admin/names"
	"murder/cluster/peer/identity"
	"murder/cluster/service"
	"murder/fsm"
	"murder/internal/mbox"
)

var callList = service.Method[admin.EventQuery, []admin.SiteEvent]{Name: "events", Access: service.Relayed}

const (
	defaultLimit = 100
	maxLimit     = 1000
	maxSubject   = 1024
	// Equal reports of different nodes within this time are one event.
	sameEvent = 2 * time.Minute
)

// Service records and lists events. Call Register before the node starts.
type Service struct {
	Namespace mbox.Namespace

	host        *service.Host
	leaderSince atomic.Pointer[time.Time] // nil unless this node leads
	latest      atomic.Pointer[request]
	outbox      outbox
	visits      visits
}

// Register adds the service to a node that runs the given version of murderd. pendingFile keeps the audit records that
// the cluster has yet to commit.
func (s *Service) Register(h *service.Host, version, pendingFile string) {
	s.host, h.Auditor = h, s.audit
	s.outbox.file, s.outbox.wake = pendingFile, make(chan struct{}, 1)
	if err := s.outbox.load(); err != nil {
		h.Log.Warn("uncommitted audit records could not be read; the node's log has them", "file", pendingFile, "err", err)
	}
	h.Register(service.Service{Name: "audit", Core: true, Run: s.commitPending})
	h.Record(admin.SiteEvent{Kind: admin.EventNode, Subject: h.ID, Text: "started, version " + version})
	h.Register(service.Service{Name: "events", Core: true, Run: s.watchQuorum, Lead: s.watchNodes, Describe: s.describe, Calls: []service.Call{
		callList.Handle(func(_ context.Context, _ identity.Member, q admin.EventQuery) ([]admin.SiteEvent, error) {
			list := h.Recorded()
			for _, r := range s.outbox.pending() {
				list = append(list, eventOf(r))
			}
			wanted := s.filter(q)
			list = slices.DeleteFunc(list, func(e admin.SiteEvent) bool { return !wanted(e) })
			slices.SortStableFunc(list, byTime)
			return list[len(list)-min(len(list), max(q.Limit, 0)):], nil
		}),
	}})
}

// filter leaves out access to mail unless a query is narrow, because that would hide the other events.
func (s *Service) filter(q admin.EventQuery) func(admin.SiteEvent) bool {
	if q.Readers != "" {
		reads := s.readsOf(q.Readers)
		return func(e admin.SiteEvent) bool { return reads(e) && matches(e, q) }
	}
	narrow := q.Kind == admin.EventAccess || q.Subject != "" || q.By != ""
	return func(e admin.SiteEvent) bool { return (narrow || e.Kind != admin.EventAccess) && matches(e, q) }
}

// matches takes the kind "admin" for the whole audit log, which also has the cluster's actions on backends.
func matches(e admin.SiteEvent, q admin.EventQuery) bool {
	return (q.Kind == "" || e.Kind == q.Kind || q.Kind == admin.EventAdmin && e.Result != "") && contains(e.Subject, q.Subject) &&
		(q.By == "" || strings.EqualFold(e.By, q.By)) && (q.Before.IsZero() || e.At.Before(q.Before))
}

// contains ignores case, and takes "^" for the dot that it stands for in mailbox names.
func contains(subject, part string) bool {
	fold := func(s string) string { return strings.ReplaceAll(strings.ToLower(s), "^", ".") }
	return part == "" || strings.Contains(fold(subject), fold(part))
}

func (s *Service) list(ctx context.Context, q admin.EventQuery) (list admin.EventList, err error) {
	recorded := service.Survey(ctx, s.host, callList, q)
	// After the survey, so that a record that has left its node's outbox is in the local replica.
	if s.host.Leader() != "" {
		current, cancel := context.WithTimeout(ctx, commitWait)
		_, _ = s.host.Barrier(current) // without a quorum, the local replica is what there is
		cancel()
	}
	v, wanted := s.host.State(), s.filter(q)
	audited := auditLog(v, wanted, q.Limit)
	for _, e := range slices.DeleteFunc(recorded.Items, func(e admin.SiteEvent) bool { return !wanted(e) }) { // 0.6.0 ignores Readers
		same := func(a admin.SiteEvent) bool { return a.At.Equal(e.At) && slices.Equal(a.Nodes, e.Nodes) }
		if i := slices.IndexFunc(audited, same); i >= 0 && audited[i].Result == admin.ResultUnfinished {
			audited[i] = e
		} else if i < 0 {
			audited = append(audited, e)
		}
	}
	all := merge(audited)
	exists := func(name mbox.Name) bool { _, found := v.Get(name); return found }
	switch {
	case q.Readers != "" && len(all) == 0 && !slices.ContainsFunc(names.Spellings(s.Namespace, q.Readers, true), exists):
		return list, &admin.Error{Code: http.StatusNotFound, Message: "there is no such user or mailbox, and no record of access to it"}
	case q.Readers == "" && (q.Kind == "" || q.Kind == admin.EventMailbox):
		all = append(history(v, q), all...)
	}
	slices.SortStableFunc(all, byTime)
	slices.Reverse(all)
	return admin.EventList{Events: append([]admin.SiteEvent{}, all[:min(len(all), q.Limit)]...), Missing: recorded.Missing, Only: recorded.Only}, nil
}

func byTime(a, b admin.SiteEvent) int { return a.At.Compare(b.At) }

// merge joins what several nodes have reported about the same event, such as an outage of a backend. A report joins only
// the latest event of its subject: joining an earlier one would hide that the state has changed again.
func merge(reports []admin.SiteEvent) (merged []admin.SiteEvent) {
	slices.SortStableFunc(reports, byTime)
	latest := make(map[[3]string]int)
	for _, e := range reports {
		key := [3]string{e.Kind, e.Subject, e.By}
		if i, ok := latest[key]; ok && e.Text == merged[i].Text && e.Result == "" && e.At.Sub(merged[i].At) < sameEvent &&
			len(e.Nodes) == 1 && !slices.Contains(merged[i].Nodes, e.Nodes[0]) {
			merged[i].Nodes = append(merged[i].Nodes, e.Nodes[0])
			continue
		}
		latest[key], merged = len(merged), append(merged, e)
	}
	return merged
}

// history returns the latest changes of mailboxes, oldest first.
func history(v *fsm.View, q admin.EventQuery) (list []admin.SiteEvent) {
	v.LatestEvents(func(e fsm.Event) bool {
		if e.Kind != fsm.EventReserved && contains(string(e.Name), q.Subject) { // a reservation only precedes the creation
			text := admin.Event{Kind: e.Kind.String(), Location: string(e.Location), Old: string(e.Old)}.Text()
			event := admin.SiteEvent{At: time.Unix(e.At, 0).UTC(), Kind: admin.EventMailbox, Subject: string(e.Name), Text: text, By: e.Identity}
			if matches(event, q) {
				list = append(list, event)
			}
		}
		return len(list) < q.Limit
	})
	slices.Reverse(list)
	return list
}

// Routes is the service's part of the admin API.
func Routes(s *Service) []admin.Route {
	return []admin.Route{
		admin.ReportAction.Handle(s.report),
		admin.ListEvents.HandleRequest(func(ctx context.Context, r *http.Request, _ admin.None) (admin.EventList, error) {
			v := r.URL.Query()
			limit, err := strconv.Atoi(cmp.Or(v.Get("limit"), "0"))
			q := admin.EventQuery{Kind: v.Get("kind"), Subject: v.Get("subject"), Limit: cmp.Or(limit, defaultLimit), By: v.Get("by"), Readers: v.Get("readers")}
			problem := ""
			switch {
			case err != nil || limit < 0 || limit > maxLimit:
				problem = "limit must be a number from 1 to 1000"
			case !slices.Contains([]string{"", admin.EventMailbox, admin.EventNode, admin.EventBackend, admin.EventAdmin, admin.EventAccess}, q.Kind):
				problem = "kind must be mailbox, node, backend, admin or access"
			case v.Has("before") && q.Before.UnmarshalText([]byte(v.Get("before"))) != nil:
				problem = "before must be a time in RFC 3339 format"
			case max(len(q.Subject), len(q.By), len(q.Readers)) > maxSubject:
				problem = "subject, by and readers must have at most 1024 bytes"
			default:
				return s.list(ctx, q)
			}
			return admin.EventList{}, &admin.Error{Code: http.StatusBadRequest, Message: problem}
		}),
	}
}
