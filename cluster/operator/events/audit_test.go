package events

import (
	"fmt"
	"log/slog"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"murder/cluster/admin"
	"murder/cluster/service"
	"murder/fsm"
)

// alone is the service of a node without a cluster, so every record stays in the outbox.
func alone() (*Service, *strings.Builder) {
	log := new(strings.Builder)
	return &Service{host: &service.Host{ID: "c1", Log: slog.New(slog.NewTextHandler(log, nil)), Now: time.Now,
		State: fsm.New().View, Member: func() bool { return false }}}, log
}

func TestOnlyPollsShareARecord(t *testing.T) {
	for polled, want := range map[bool]int{false: 3, true: 1} {
		s, _ := alone()
		for range 3 {
			s.Begin(admin.SiteEvent{Subject: "be1", Polled: polled})(admin.SiteEvent{Subject: "be1", Result: admin.ResultOK})
		}
		if got := len(s.outbox.pending()); got != want {
			t.Errorf("polled %v: %d records, want %d", polled, got, want)
		}
	}
}

func TestInterruptedActionIsLogged(t *testing.T) {
	s, log := alone()
	s.Begin(admin.SiteEvent{Subject: "be1", By: "root", Result: admin.ResultUnfinished})
	if !strings.Contains(log.String(), "msg=audit subject=be1") {
		t.Errorf("the log has %q", log)
	}
}

func TestFullOutboxKeepsRareActions(t *testing.T) {
	s, _ := alone()
	s.audit(admin.SiteEvent{Text: "failed over", By: admin.AutoFailover})
	for i := range maxPending + 5 {
		s.audit(admin.SiteEvent{Text: fmt.Sprintf("was repaired (added %d)", i)})
	}
	if list := s.outbox.pending(); len(list) != maxPending || list[0].Text != "failed over" || eventOf(list[0]).By != byCluster {
		t.Errorf("%d records, the first is %+v", len(list), list[0])
	}
}

func TestOutboxIsSavedAfterAFailure(t *testing.T) {
	o := outbox{file: filepath.Join(t.TempDir(), "dir", "pending")}
	o.put(fsm.AuditRecord{At: 1})
	if o.save() == nil {
		t.Fatal("saved without a directory")
	}
	os.Mkdir(filepath.Dir(o.file), 0o700)
	o.save()
	if _, err := os.Stat(o.file); err != nil {
		t.Error(err)
	}
}

func TestReportCompletesOnlyItsOwnRecord(t *testing.T) {
	s, _ := alone()
	ctx := admin.WithCaller(t.Context(), admin.Caller{Name: "root", From: "socket"})
	s.Begin(admin.SiteEvent{Subject: "jane", By: "root", From: "socket", Text: "was to be locked"})
	s.report(ctx, admin.Action{Subject: "jane", Event: "added"})
	for _, r := range s.outbox.pending() {
		s.report(ctx, admin.Action{Subject: "jane", Event: "added", Started: time.Unix(0, r.At), Done: true})
	}
	var got []string
	for _, r := range s.outbox.pending() {
		got = append(got, r.Text)
	}
	if strings.Join(got, ", ") != "was to be locked, was added, was added" {
		t.Errorf("got %q", got)
	}
}
