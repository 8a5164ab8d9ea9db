package events

import (
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"io"
	"io/fs"
	"net/http"
	"os"
	"slices"
	"strings"
	"sync"
	"time"

	"golang.org/x/sync/errgroup"

	"murder/cluster/admin"
	"murder/fsm"
	"murder/internal/atomicfile"
)

const (
	// maxPending bounds the records that wait for a quorum, or for cluster version 5.
	maxPending = 1000
	// commitWait is how long a request waits for its record. An action is never refused for lack of one: it may be
	// the repair that brings the quorum back.
	commitWait    = time.Second
	commitTimeout = 10 * time.Second
	commitBatch   = 32
	retryEvery    = time.Second
	repeatTime    = 10 * time.Second
	// byCluster is the actor of a record without an administrator.
	byCluster = "cluster"
)

var resultNames = map[fsm.AuditResult]string{fsm.AuditStarted: admin.ResultUnfinished, fsm.AuditDone: admin.ResultOK, fsm.AuditFailed: admin.ResultFailed}

// outbox holds this node's records until the cluster has committed them.
type outbox struct {
	file string        // keeps them over a restart
	wake chan struct{} // a record was added

	mu      sync.Mutex
	records []fsm.AuditRecord
	lastAt  int64

	saveMu  sync.Mutex
	saved   []fsm.AuditRecord
	failing bool // the last save has failed
}

// nextAt returns a time that no other record of this node has.
func (o *outbox) nextAt(t time.Time) int64 {
	o.mu.Lock()
	defer o.mu.Unlock()
	o.lastAt = max(o.lastAt+1, t.UnixNano())
	return o.lastAt
}

func (o *outbox) put(r fsm.AuditRecord) {
	o.mu.Lock()
	defer o.mu.Unlock()
	o.records = slices.DeleteFunc(o.records, func(old fsm.AuditRecord) bool { return old.At == r.At })
	if len(o.records) >= maxPending {
		i := expendable(o.records)
		o.records = slices.Delete(o.records, i, i+1)
	}
	o.records = append(o.records, r)
	select {
	case o.wake <- struct{}{}:
	default:
	}
}

// expendable returns the index of the oldest record of the most frequent action, by its most frequent actor.
func expendable(records []fsm.AuditRecord) (worst int) {
	actions, actors := make(map[string]int), make(map[[2]string]int)
	for _, r := range records {
		actions[r.Action()]++
		actors[[2]string{r.Action(), r.By}]++
	}
	weight := func(r fsm.AuditRecord) int {
		return actions[r.Action()]*len(records) + actors[[2]string{r.Action(), r.By}]
	}
	most := 0
	for i, r := range records {
		if w := weight(r); w > most {
			worst, most = i, w
		}
	}
	return worst
}

func (o *outbox) drop(r fsm.AuditRecord) {
	o.mu.Lock()
	defer o.mu.Unlock()
	o.records = slices.DeleteFunc(o.records, func(old fsm.AuditRecord) bool { return old == r })
}

func (o *outbox) pending() []fsm.AuditRecord {
	o.mu.Lock()
	defer o.mu.Unlock()
	return slices.Clone(o.records)
}

func (o *outbox) load() error {
	data, err := os.ReadFile(o.file)
	if errors.Is(err, fs.ErrNotExist) {
		return nil
	}
	if err == nil {
		err = json.Unmarshal(data, &o.records)
	}
	o.saved = slices.Clone(o.records)
	return err
}

// save makes the file agree with the pending records. There is no file while there are none. Of several failures in a
// row, it returns only the first.
func (o *outbox) save() (err error) {
	o.saveMu.Lock()
	defer o.saveMu.Unlock()
	records, retry := o.pending(), o.failing
	if !retry && slices.Equal(records, o.saved) {
		return nil
	}
	if len(records) > 0 {
		_, err = atomicfile.Write(o.file, 0o600, func(w io.Writer) error { return json.NewEncoder(w).Encode(records) })
	} else if err = os.Remove(o.file); errors.Is(err, fs.ErrNotExist) {
		err = nil
	}
	if o.saved, o.failing = records, err != nil; retry {
		return nil
	}
	return err
}

// request is how this node's latest audited request began and ended.
type request struct {
	begin, end admin.SiteEvent
	recorded   time.Time
}

// sameAction ignores when the events happened.
func sameAction(a, b admin.SiteEvent) bool {
	return a.By == b.By && a.From == b.From && a.Subject == b.Subject && a.Text == b.Text && a.Error == b.Error
}

// Begin implements admin.Auditor. A polled request that repeats the one before it with the same result is recorded once
// in repeatTime.
func (s *Service) Begin(begin admin.SiteEvent) (end func(admin.SiteEvent)) {
	at, last := s.outbox.nextAt(s.host.Now()), s.latest.Load()
	repeats := begin.Polled && last != nil && sameAction(last.begin, begin) && time.Since(last.recorded) < repeatTime
	committed := !repeats && s.await(s.enqueue(at, begin))
	return func(e admin.SiteEvent) {
		if repeats && sameAction(last.end, e) {
			return
		}
		s.latest.Store(&request{begin, e, time.Now()})
		// Without a quorum, the request does not wait a second time.
		if r := s.enqueue(at, e); committed || e.Result == admin.ResultOK {
			s.await(r)
		} else {
			s.save()
		}
	}
}

// report records a change that a client makes itself. A result completes only a record that the same caller has reported.
func (s *Service) report(ctx context.Context, a admin.Action) (admin.SiteEvent, error) {
	if a.Subject == "" || a.Event == "" {
		return admin.SiteEvent{}, &admin.Error{Code: http.StatusBadRequest, Message: "subject and event are required"}
	}
	e := a.Record(admin.CallerOf(ctx))
	at, own := a.Started.UnixNano(), fsm.AuditRecord{By: e.By, From: e.From, Subject: e.Subject}.Clipped()
	if r, ok := s.unfinished(at); !a.Done || !ok || r.By != own.By || r.From != own.From || r.Subject != own.Subject {
		at = s.outbox.nextAt(s.host.Now())
	}
	r := s.enqueue(at, e)
	s.await(r)
	return eventOf(r), nil
}

// unfinished returns this node's record of a time, if it has no result yet.
func (s *Service) unfinished(at int64) (fsm.AuditRecord, bool) {
	for _, r := range s.outbox.pending() {
		if r.At == at {
			return r, r.Result == fsm.AuditStarted
		}
	}
	for r := range s.host.State().AuditLog {
		if r.At == at && r.Node == s.host.ID {
			return r, r.Result == fsm.AuditStarted
		}
	}
	return fsm.AuditRecord{}, false
}

// audit implements service.Host.Audit.
func (s *Service) audit(e admin.SiteEvent) {
	if e.Result = admin.ResultOK; e.Error != "" || e.Bad {
		e.Result = admin.ResultFailed
	}
	if e.By == admin.AutoFailover {
		e.By, e.From = "", e.By
	}
	s.enqueue(s.outbox.nextAt(cmp.Or(e.At, s.host.Now())), e)
}

func (s *Service) enqueue(at int64, e admin.SiteEvent) fsm.AuditRecord {
	r := fsm.AuditRecord{At: at, Node: s.host.ID, By: e.By, From: e.From, Kind: e.Kind,
		Subject: e.Subject, Text: e.Text, Error: e.Error}.Clipped()
	for result, name := range resultNames {
		if name == e.Result {
			r.Result = result
		}
	}
	s.host.Log.Info("audit", "subject", r.Subject, "event", r.Text, "by", cmp.Or(r.By, byCluster), "from", r.From, "result", e.Result, "error", r.Error)
	s.outbox.put(r)
	return r
}

func (s *Service) enabled() bool { return s.host.Member() && s.host.State().Enabled(fsm.RecordAudit{}) }

// await waits briefly until a record is committed, and otherwise keeps it on disk.
func (s *Service) await(r fsm.AuditRecord) bool {
	timeout := time.After(commitWait)
	for waiting := s.enabled(); waiting; {
		changed := s.host.Changed()
		if s.host.State().Audited(r) {
			return true
		}
		select {
		case <-changed:
		case <-timeout:
			waiting = false
		}
	}
	s.save()
	return false
}

func (s *Service) save() {
	if !s.host.Member() { // the data directory of a node that has yet to join stays empty
		return
	}
	if err := s.outbox.save(); err != nil {
		s.host.Log.Warn("audit records that are not committed yet will be lost if this node restarts", "err", err)
	}
}

// commitPending sends the outbox to the cluster until ctx ends.
func (s *Service) commitPending(ctx context.Context) {
	defer s.save()
	defer func() { s.closeVisits(s.host.Now().Add(userPeriod)) }()
	minute := time.NewTicker(time.Minute)
	defer minute.Stop()
	for {
		for batch := range slices.Chunk(s.outbox.pending(), commitBatch) {
			if !s.enabled() || s.host.Leader() == "" || s.commitAll(ctx, batch) != nil {
				break
			}
		}
		var retry <-chan time.Time
		left := s.outbox.pending()
		if len(left) > 0 {
			retry = time.After(retryEvery)
		}
		if len(left) == 0 || !s.enabled() || s.host.Now().UnixNano()-left[0].At > int64(commitWait) {
			s.save()
		}
		select {
		case <-s.outbox.wake:
		case <-retry:
		case <-minute.C:
			s.closeVisits(s.host.Now())
		case <-ctx.Done():
			return
		}
	}
}

// commitAll proposes records together, so that concurrent requests share a write to the log.
func (s *Service) commitAll(ctx context.Context, records []fsm.AuditRecord) error {
	var all errgroup.Group
	for _, r := range records {
		all.Go(func() error { return s.commit(ctx, r) })
	}
	return all.Wait()
}

func (s *Service) commit(ctx context.Context, r fsm.AuditRecord) error {
	ctx, cancel := context.WithTimeout(ctx, commitTimeout)
	defer cancel()
	sent := r
	sent.Node = s.host.ID // the file may be from before the node got another ID
	err := s.host.Propose(ctx, fsm.RecordAudit{Record: sent})
	if err == nil {
		s.outbox.drop(r)
	}
	return err
}

func eventOf(r fsm.AuditRecord) admin.SiteEvent {
	e := admin.SiteEvent{At: time.Unix(0, r.At).UTC(), Kind: r.Kind, Subject: r.Subject, Text: r.Text, By: r.By, From: r.From,
		Bad: r.Result == fsm.AuditFailed, Error: r.Error, Nodes: []string{r.Node}}
	if r.Kind != admin.EventNode { // those are observations
		e.By, e.Result = cmp.Or(r.By, byCluster), resultNames[r.Result]
	}
	if strings.HasPrefix(r.Text, opened) { // see recordVisit
		e.Kind, e.Result = admin.EventAccess, admin.ResultOK
	}
	return e
}

// auditLog returns the latest matching records of the replicated log.
func auditLog(v *fsm.View, wanted func(admin.SiteEvent) bool, limit int) (list []admin.SiteEvent) {
	for r := range v.AuditLog {
		if e := eventOf(r); wanted(e) {
			if list = append(list, e); len(list) >= limit {
				break
			}
		}
	}
	return list
}
