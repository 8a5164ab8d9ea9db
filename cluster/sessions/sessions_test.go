package sessions

import (
	"log/slog"
	"slices"
	"strings"
	"testing"

	"murder/cluster/admin"
	"murder/cluster/identity"
	"murder/cluster/service"
)

func frontend(servers ...Server) *Service {
	s := new(Service)
	s.Register(&service.Host{ID: "f1", Role: identity.Frontend, Log: slog.New(slog.DiscardHandler), Member: func() bool { return true }}, strings.ToLower)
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

func TestKickTriesEveryServer(t *testing.T) {
	t.Parallel()
	with := func(own string) Server {
		return Server{Kick: func(id, _ string) bool { return id == own }, List: func() []admin.Session { return []admin.Session{{ID: own, User: "u1"}} }}
	}
	s := frontend(with("A"), with("B"))
	if got, err := s.Kick(t.Context(), "B", "", "jane"); err != nil || got.Node != "f1" {
		t.Errorf("%+v, %v", got, err)
	}
	if e := s.host.Recorded(); len(e) != 1 || e[0].Subject != "u1" || e[0].By != "jane" {
		t.Errorf("events: %+v", e)
	}
	s.Clear()
	if _, err := s.Kick(t.Context(), "B", "", ""); err == nil || !strings.Contains(err.Error(), "no session B") {
		t.Errorf("got %v", err)
	}
}
