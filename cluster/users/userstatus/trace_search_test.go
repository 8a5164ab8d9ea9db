package userstatus

import (
	"context"
	"encoding/json"
	"log/slog"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"murder/cluster/admin"
	"murder/cluster/peer/identity"
	"murder/cluster/service"
	"murder/internal/mbox"
	"murder/internal/recent"
)

// savedFrontend returns the service of f1, once it has tried to save some deliveries to jane.
func savedFrontend(t *testing.T, dir string, deliveries int) *Service {
	s := new(Service)
	s.Register(&service.Host{ID: "f1"}, Config{TraceDir: dir, Bypassed: func() bool { return false },
		Recipient: func(address string) (mbox.UserID, bool) { return mbox.UserID(address), true }})
	s.Recent.Persist(recent.Storage{Dir: dir, Log: slog.New(slog.DiscardHandler), Spare: func() int64 { return 1 << 30 },
		Limits: func() (time.Duration, int64) { return time.Hour, 1 << 30 }})
	for range deliveries {
		s.Recent.AddDelivery("jane", recent.Delivery{At: time.Now(), Code: 250})
	}
	if err := s.Recent.Close(t.Context()); err != nil {
		t.Fatal(err)
	}
	return s
}

func overTheWire[T any](t *testing.T, sent T) (received T) {
	data, _ := json.Marshal(sent)
	if err := json.Unmarshal(data, &received); err != nil {
		t.Fatal(err)
	}
	return received
}

func TestSearchContinuesAfterATimeout(t *testing.T) {
	dir := t.TempDir()
	savedFrontend(t, dir, 3)
	s := savedFrontend(t, dir, 2)
	expired, cancel := context.WithCancel(t.Context())
	cancel()

	for second, want := range map[string]int{"finishes": 6, "stalls": 3, "fails": 3} {
		q, rounds := admin.TraceQuery{To: "jane", Limit: 20}, 0
		survey := searchInRounds(t.Context(), q, func(ctx context.Context, req traceRequest) service.Surveyed[traceReport] {
			rounds++
			if rounds == 1 || second == "stalls" {
				ctx = expired
			}
			reports, err := s.searchRecords(ctx, identity.Member{}, overTheWire(t, req))
			if err != nil {
				t.Fatal(err)
			}
			if rounds > 1 && second == "fails" {
				reports = nil
			}
			released := traceReport{Source: admin.TraceSource{Node: "f2"}, Deliveries: []admin.Delivery{{}}}
			return service.Surveyed[traceReport]{Items: overTheWire(t, append(reports, released))}
		})

		got, complete := mergeTrace(q, survey), second == "finishes"
		if rounds != 2 || len(got.Deliveries) != want || got.TimedOut == complete || (len(got.Warnings) == 0) != complete ||
			got.Frontends[0].Since.Before(s.started) != complete {
			t.Errorf("the second of %d rounds %s: %+v", rounds, second, got)
		}
	}
}

func TestEndlessSearchTimesOut(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		began := time.Now()
		r := traceReport{TimedOut: began}
		survey := searchInRounds(t.Context(), admin.TraceQuery{}, func(context.Context, traceRequest) service.Surveyed[traceReport] {
			time.Sleep(2 * time.Second)
			r.Rest[recent.Deliveries].File--
			return service.Surveyed[traceReport]{Items: []traceReport{r}}
		})
		if time.Since(began) != 46*time.Second || !mergeTrace(admin.TraceQuery{}, survey).TimedOut {
			t.Errorf("after %v: %+v", time.Since(began), survey)
		}
	})
}

func TestUnsavedRecordsAreAFinding(t *testing.T) {
	findings := func(dir string) []admin.Finding { return savedFrontend(t, dir, 1).host.Services()[0].Findings() }
	if got := findings(t.TempDir()); len(got) > 0 {
		t.Errorf("got %+v", got)
	}

	dir := filepath.Join(t.TempDir(), "trace")
	if err := os.WriteFile(dir, nil, 0o600); err != nil {
		t.Fatal(err)
	}
	got := findings(dir)
	if len(got) != 1 || got[0].Verdict != "unsaved" || !strings.Contains(got[0].Detail, "not a directory") ||
		!strings.Contains(got[0].Next, "on f1, free space on the disk of "+dir) {
		t.Errorf("got %+v", got)
	}
}

func TestUnrecordedMessageMayBeQueued(t *testing.T) {
	got := mergeTrace(admin.TraceQuery{To: "jane", MessageID: "a@example.org"}, service.Surveyed[traceReport]{})
	if !strings.Contains(strings.Join(got.Notes, " "), "may still be in the MTA's queue") {
		t.Errorf("got %q", got.Notes)
	}
}
