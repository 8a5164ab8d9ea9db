// Package events lists what has happened lately. It merges the history of the map, which is replicated, with what each
// node has recorded about nodes, backends and administrators since it started.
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
	"murder/cluster/identity"
	"murder/cluster/service"
	"murder/fsm"
)

const (
	callList     = "events"
	defaultLimit = 100
	maxLimit     = 1000
	maxSubject   = 1024
	// Equal reports of different nodes within this time are one event.
	sameEvent = 2 * time.Minute
)

// Service records and lists events. Call Register before the node starts.
type Service struct {
	host        *service.Host
	leaderSince atomic.Pointer[time.Time] // nil unless this node leads
}

// Register adds the service to a node that runs the given version of murderd.
func (s *Service) Register(h *service.Host, version string) {
	s.host = h
	h.Record(admin.SiteEvent{Kind: admin.EventNode, Subject: h.ID, Text: "started, version " + version})
	h.Register(service.Service{Name: "events", Lead: s.watchNodes, Describe: s.describe, Calls: []service.Call{
		service.Handle(callList, service.Relayed, func(_ context.Context, _ identity.Member, q admin.EventQuery) ([]admin.SiteEvent, error) {
			list := slices.DeleteFunc(h.Recorded(), func(e admin.SiteEvent) bool {
				return q.Kind != "" && e.Kind != q.Kind || !contains(e.Subject, q.Subject)
			})
			return list[len(list)-min(len(list), max(q.Limit, 0)):], nil
		}),
	}})
}

// contains ignores case, and takes "^" for the dot that it stands for in mailbox names.
func contains(subject, part string) bool {
	fold := func(s string) string { return strings.ReplaceAll(strings.ToLower(s), "^", ".") }
	return part == "" || strings.Contains(fold(subject), fold(part))
}

func (s *Service) list(ctx context.Context, q admin.EventQuery) (list admin.EventList, err error) {
	var all []admin.SiteEvent
	if q.Kind == "" || q.Kind == admin.EventMailbox {
		all = history(s.host.State(), q)
	}
	recorded, err := service.Survey[admin.SiteEvent](ctx, s.host, callList, q)
	if err != nil {
		return list, err
	}
	all = append(all, merge(recorded.Items)...)
	slices.SortStableFunc(all, byTime)
	slices.Reverse(all)
	return admin.EventList{Events: append([]admin.SiteEvent{}, all[:min(len(all), q.Limit)]...), Missing: recorded.Missing, Only: recorded.Only}, nil
}

func byTime(a, b admin.SiteEvent) int { return a.At.Compare(b.At) }

// merge joins what several nodes have reported about the same event, such as an outage of a backend.
func merge(reports []admin.SiteEvent) (merged []admin.SiteEvent) {
	slices.SortStableFunc(reports, byTime)
	latest := make(map[[4]string]int)
	for _, e := range reports {
		key := [4]string{e.Kind, e.Subject, e.Text, e.By}
		if i, ok := latest[key]; ok && e.At.Sub(merged[i].At) < sameEvent && len(e.Nodes) == 1 && !slices.Contains(merged[i].Nodes, e.Nodes[0]) {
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
			list = append(list, admin.SiteEvent{At: time.Unix(e.At, 0).UTC(), Kind: admin.EventMailbox, Subject: string(e.Name), Text: text, By: e.Identity})
		}
		return len(list) < q.Limit
	})
	slices.Reverse(list)
	return list
}

// Routes is the service's part of the admin API.
func Routes(s *Service) []admin.Route {
	return []admin.Route{
		admin.JSON(admin.Route{Method: "GET", Path: "/v1/events", Access: admin.AccessRead,
			Summary: "List the latest events of mailboxes, nodes and backends, and administrators' actions, newest first.",
			Query: []admin.Param{
				{Name: "kind", Summary: "`mailbox`, `node`, `backend` or `admin`"},
				{Name: "subject", Summary: "a part of the name"},
				{Name: "limit", Summary: "at most 1000; default 100"},
			}},
			func(ctx context.Context, r *http.Request, _ admin.None) (admin.EventList, error) {
				v := r.URL.Query()
				limit, err := strconv.Atoi(cmp.Or(v.Get("limit"), "0"))
				q := admin.EventQuery{Kind: v.Get("kind"), Subject: v.Get("subject"), Limit: cmp.Or(limit, defaultLimit)}
				problem := ""
				switch {
				case err != nil || limit < 0 || limit > maxLimit:
					problem = "limit must be a number from 1 to 1000"
				case !slices.Contains([]string{"", admin.EventMailbox, admin.EventNode, admin.EventBackend, admin.EventAdmin}, q.Kind):
					problem = "kind must be mailbox, node, backend or admin"
				case len(q.Subject) > maxSubject:
					problem = "subject must have at most 1024 bytes"
				default:
					return s.list(ctx, q)
				}
				return admin.EventList{}, &admin.Error{Code: http.StatusBadRequest, Message: problem}
			}),
	}
}
