package sessions

import (
	"log/slog"
	"slices"
	"strings"
	"testing"

	"murder/cluster/admin"
	"murder/cluster/peer/identity"
	"murder/cluster/service"
	"murder/fsm"
	"murder/internal/mbox"
)

func frontend(servers ...Server) *Service {
	s := new(Service)
	s.Register(&service.Host{ID: "f1", Role: identity.Frontend, Log: slog.New(slog.DiscardHandler), State: fsm.New().View,
		Member: func() bool { return true }}, mbox.Namespace{}, strings.ToLower)
	for _, server := range servers {
		s.Add(server)
	}
	return s
}

func TestListReportsTruncation(t *testing.T) {
	t.Parallel()
	many := append(slices.Repeat([]admin.Session{{User: "u1"}}, maxPerNode), admin.Session{User: "u2"})
	s := frontend(Server{List: func() []admin.Session { return many }})
	list, err := s.List(t.Context(), "")
	if err != nil || len(list.Sessions) != maxPerNode || !slices.Equal(list.Truncated, []string{"f1"}) || list.Only != "f1" {
		t.Errorf("%d sessions, truncated %q, only %q, %v", len(list.Sessions), list.Truncated, list.Only, err)
	}
	list, err = s.List(t.Context(), "U2") // the filter comes before the limit
	if err != nil || len(list.Sessions) != 1 || list.Sessions[0].Node != "f1" || list.Truncated != nil {
		t.Errorf("%+v, %v", list, err)
	}
}

// results is an audit log that keeps how each request has ended.
type results []admin.SiteEvent

func (r *results) Begin(admin.SiteEvent) func(admin.SiteEvent) {
	return func(e admin.SiteEvent) { *r = append(*r, e) }
}

func TestKickTriesEveryServer(t *testing.T) {
	t.Parallel()
	with := func(own string) Server {
		return Server{Kick: func(id, _ string) bool { return id == own }, List: func() []admin.Session { return []admin.Session{{ID: own, User: "u1"}} }}
	}
	s := frontend(with("A"), with("B"))
	var audit results
	client := admin.NewLocalClient(admin.NewAuditedHandler(Routes(s), &audit))
	ctx := admin.WithCaller(t.Context(), admin.Caller{Name: "root", Access: admin.AccessAdmin, Delegate: true})
	if got, err := admin.KickSession.At("B").With("by", "jane").Do(ctx, client); err != nil || got.Node != "f1" {
		t.Errorf("%+v, %v", got, err)
	}
	if len(audit) != 1 || audit[0].Subject != "u1" || audit[0].By != "jane" {
		t.Errorf("audit log: %+v", audit)
	}
	s.Clear()
	if _, err := s.Kick(t.Context(), "B", "", ""); err == nil || !strings.Contains(err.Error(), "no session B") {
		t.Errorf("got %v", err)
	}
}
