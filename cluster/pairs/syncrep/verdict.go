package syncrep

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"strings"
	"sync"
	"time"

	"murder/cluster/admin"
	"murder/cluster/backends"
	"murder/cluster/peer/identity"
	"murder/cluster/peer/outcome"
	"murder/fsm"
	"murder/internal/mbox"
	"murder/internal/recent"
)

const (
	callJudge   = "sync-judge"   // a coordinator to the leader
	callAccount = "sync-account" // the leader to the frontends

	judgeLimit = 20 * time.Second
	askLimit   = 2 * time.Second
	// witnessGrace lets an agent restart without a change of the status.
	witnessGrace = 10 * time.Second
	timeLayout   = time.DateTime + " MST"
)

// Protection is a pair's recorded status.
type Protection struct {
	Status string    `json:"status"`          // in, joining or out
	Since  time.Time `json:"since,omitzero"`  // when it stopped being in, if that is known
	Cause  string    `json:"cause,omitempty"` // why it did
	// Delay says what keeps it from being in again.
	Delay string `json:"delay,omitempty"`
}

// Verdict says whether the replica of a failed backend has all mail that the frontends have acknowledged.
type Verdict struct {
	Safe bool `json:"safe"`
	// Unknown means that the pair was recorded as protected, but that a node which could contradict that has not responded.
	Unknown bool      `json:"unknown,omitempty"`
	Since   time.Time `json:"since,omitzero"` // when the protection ended
	Cause   string    `json:"cause,omitempty"`
	// Messages, counted by recipient, IMAPCommands, and Uploads by HTTP or ManageSieve were acknowledged with one copy.
	Messages     int `json:"messages"`
	IMAPCommands int `json:"imap_commands"`
	Uploads      int `json:"uploads,omitempty"`
	// Uncounted says why there may have been more.
	Uncounted string `json:"uncounted,omitempty"`
	Dismissed bool   `json:"dismissed,omitempty"`
}

// Summary is the verdict in a clause.
func (v Verdict) Summary() string {
	switch {
	case v.Safe:
		return "No acknowledged mail is missing"
	case v.Unknown:
		return "It is not known whether acknowledged mail is missing: " + v.Cause
	case v.Since.IsZero():
		return fmt.Sprintf("The pair was not protected: %s. %s", v.Cause, v.count())
	}
	return fmt.Sprintf("The pair was not protected since %s: %s. %s", v.Since.Format(timeLayout), v.Cause, v.count())
}

func (v Verdict) count() string {
	what, verb := admin.Count(v.Messages, "message"), "were"
	if v.IMAPCommands > 0 {
		what += " and " + admin.Count(v.IMAPCommands, "IMAP write")
	}
	if v.Uploads > 0 {
		what += " and " + admin.Count(v.Uploads, "upload")
	}
	if v.Messages == 1 && v.IMAPCommands+v.Uploads == 0 {
		verb = "was"
	}

	switch {
	case v.Uncounted != "":
		return fmt.Sprintf("At least %s %s acknowledged with one copy, and can be missing (%s)", what, verb, v.Uncounted)
	case v.Messages+v.IMAPCommands+v.Uploads == 0:
		return "No message was acknowledged with one copy since, but older mail can be missing"
	}
	return fmt.Sprintf("%s %s acknowledged with one copy, and can be missing", what, verb)
}

// TraceCommand returns the command that lists a backend's mail with one copy.
func TraceCommand[S ~string](backend S) string {
	return "murderctl trace --unprotected " + admin.ShellWord(backend)
}

// Describe returns a backend's status, and the verdict if it does not respond or has failed over. Either can be nil. Only the
// leader knows everything.
func (s *Service) Describe(backend mbox.Server) (*Protection, *Verdict) {
	v := s.host.State()
	record, known := v.Protection(backend)
	if v.Pair(backend).Replaced() {
		return nil, storedVerdict(v, backend, record.Seal)
	}
	if !known {
		return nil, nil
	}
	p := &Protection{Status: [...]string{"out", "joining", "in"}[record.Status], Since: timeOf(record.Since), Cause: record.Cause}

	s.mu.Lock()
	defer s.mu.Unlock()
	var w pairWatch
	if s.watched != nil && s.watched.pairs[backend] != nil {
		w = *s.watched.pairs[backend]
	}

	switch {
	case record.Status != fsm.ProtectionIn && w.delay != nil:
		p.Delay = w.delay.Error()
	case record.Status == fsm.ProtectionIn && w.vouched != record.Round: // the witness may know better
		p.Status, p.Cause = "joining", "the leader has not checked its record yet"
		if w.noWitness != nil {
			p.Delay = w.noWitness.Error()
		}
	case record.Status == fsm.ProtectionIn && w.noWitness != nil && time.Since(w.witnessed) > witnessGrace:
		p.Status, p.Cause, p.Delay = "joining", "the leader cannot check its record", w.noWitness.Error()
	}
	if w.verdict != nil && w.verdict.Safe && p.Status != "in" {
		return p, nil
	}
	return p, w.verdict
}

func timeOf(unixMilli int64) time.Time {
	if unixMilli == 0 {
		return time.Time{}
	}
	return time.UnixMilli(unixMilli)
}

// Judge returns the verdict on a backend, or nil if it has no record. It runs on a coordinator. Once the backend is fenced, it
// seals the witness, and a safe verdict is final.
func (s *Service) Judge(ctx context.Context, backend mbox.Server) (*Verdict, error) {
	v := s.host.State()
	record, known := v.Protection(backend)
	if !known {
		return nil, nil
	}
	if v.Pair(backend).Replaced() {
		return storedVerdict(v, backend, record.Seal), nil
	}

	ctx, cancel := context.WithTimeout(ctx, judgeLimit)
	defer cancel()
	var verdict Verdict
	if err := s.host.CallLeader(ctx, callJudge, backend, &verdict); err != nil {
		return nil, fmt.Errorf("finding out whether %s was protected: %w", backend, err)
	}
	return &verdict, nil
}

func (s *Service) serveJudge(ctx context.Context, _ identity.Member, backend mbox.Server) (Verdict, error) {
	var w *pairWatch
	s.locked(func() {
		if s.watched != nil {
			w = s.watched.pairs[backend]
		}
	})
	if w == nil || w.replica == "" {
		return Verdict{}, outcome.NotProposed("the leader does not watch %s yet", backend)
	}

	verdict, err := w.judge(ctx)
	if err != nil {
		return verdict, outcome.NotProposed("%v", err)
	}
	return verdict, nil
}

func (w *pairWatch) judge(ctx context.Context) (Verdict, error) {
	p := w.pair(w.backend)
	record, err := p.read(ctx, p.raft)
	if err != nil {
		return Verdict{}, err
	}

	// Frontends are asked first, because one drops its note when a place has it.
	var notes error
	if record.Status == fsm.ProtectionIn && record.MayHaveNotes() {
		notes = w.askAccounts(ctx, accountRequest{Backend: w.backend, Index: w.host.State().Index()}).objection()
		sealed := record.Seal
		if record, err = p.read(ctx, p.raft); err != nil {
			return Verdict{}, err
		}
		if record.Seal != sealed {
			return Verdict{}, errOvertaken
		}
	}

	record, noWitness := w.review(ctx, record)
	if record.Status == fsm.ProtectionIn {
		if restored := w.inspector.CheckCounter(ctx); restored != nil {
			record.Status, record.Cause = fsm.ProtectionOut, restored.Error()
		}
	}
	if err := ctx.Err(); err != nil {
		return Verdict{}, err
	}
	verdict := decide(record, cmp.Or(notes, noWitness))
	if !verdict.Safe {
		accounts := w.askAccounts(ctx, accountRequest{Backend: w.backend, From: timeOf(record.Entered), Count: true})
		accounts.addTo(&verdict)
	}
	return verdict, nil
}

// decide returns the verdict without its counts. objection is what the frontends or the witness have to say against the record.
func decide(record fsm.Protection, objection error) Verdict {
	noted, hasNote := errors.AsType[*noteError](objection)
	switch {
	case record.Status != fsm.ProtectionIn:
		return Verdict{Since: timeOf(record.Since), Cause: record.Cause}
	case hasNote:
		return Verdict{Since: noted.since, Cause: noted.Error()}
	case objection != nil:
		return Verdict{Unknown: true, Cause: objection.Error()}
	}
	return Verdict{Safe: true}
}

// accountRequest asks a frontend what it knows about a backend's mail.
type accountRequest struct {
	Backend mbox.Server `json:"backend"`
	Index   uint64      `json:"index,omitempty"` // that it must have applied first
	Agree   bool        `json:"agree,omitempty"` // it must never again follow an older map
	Count   bool        `json:"count,omitempty"` // the mail with one copy since From
	From    time.Time   `json:"from,omitzero"`
}

// account is a frontend's response.
type account struct {
	Unreported   time.Time `json:"unreported,omitzero"` // see notes
	Messages     int       `json:"messages,omitempty"`
	IMAPCommands int       `json:"imap_commands,omitempty"`
	Uploads      int       `json:"uploads,omitempty"`
	CountedSince time.Time `json:"counted_since,omitzero"`

	node string
	err  error
}

func (s *Service) ownAccount(ctx context.Context, _ identity.Member, req accountRequest) (a account, err error) {
	if err := s.host.AwaitIndex(ctx, req.Index, askLimit); err != nil {
		return a, err
	}
	if req.Count && s.cfg.Recent != nil {
		a = s.count(req.Backend, req.From)
	}

	s.mu.Lock()
	defer s.mu.Unlock()
	if s.notesLost {
		return a, errors.New("it has lost its notes")
	}
	a.Unreported = s.notes.Unreported[req.Backend]
	if old := s.notes.Agreed[req.Backend]; req.Agree && old != req.Index {
		s.notes.Agreed[req.Backend] = req.Index
		if err = saveJSON(s.notesPath(), s.notes); err != nil {
			s.notes.Agreed[req.Backend] = old
		}
	}
	return a, err
}

func (s *Service) count(backend mbox.Server, from time.Time) (a account) {
	s.cfg.Recent.Search(1, func(d *recent.Delivery) bool {
		switch {
		case !d.IsUnprotected(string(backend), from):
		case d.Protocol == "imap":
			a.IMAPCommands++
		case d.Protocol != "":
			a.Uploads++
		default:
			a.Messages++
		}
		return false
	})
	oldest, _ := s.cfg.Recent.Horizon()
	a.CountedSince = cmp.Or(oldest, s.started)
	return a
}

type accounts []*account

// askAccounts is not service.Gather, which would wait for the dead backend's agent.
func (s *Service) askAccounts(ctx context.Context, req accountRequest) (list accounts) {
	ctx, cancel := context.WithTimeout(ctx, askLimit)
	defer cancel()

	var wg sync.WaitGroup
	for n := range s.host.State().Nodes {
		if backends.ServesClients(n) {
			a := &account{node: n.ID}
			list = append(list, a)
			wg.Go(func() { a.err = s.host.Call(ctx, n.ID, n.Address, callAccount, req, a) })
		}
	}
	wg.Wait()
	return list
}

// noteError is a frontend's report of mail with one copy.
type noteError struct {
	node  string
	since time.Time
}

func (e *noteError) Error() string {
	return fmt.Sprintf("frontend %s has accepted mail while it had no contact with a leader", e.node)
}

// objection returns nil if every frontend has responded, and none has a note.
func (list accounts) objection() error {
	var silent []string
	for _, a := range list {
		if a.err != nil {
			silent = append(silent, a.node)
		} else if !a.Unreported.IsZero() {
			return &noteError{a.node, a.Unreported}
		}
	}
	if len(silent) > 0 {
		return fmt.Errorf("frontend %s does not respond", admin.Few(silent))
	}
	return nil
}

func (list accounts) addTo(v *Verdict) {
	var gaps []string
	for _, a := range list {
		v.Messages, v.IMAPCommands = v.Messages+max(a.Messages, 0), v.IMAPCommands+max(a.IMAPCommands, 0)
		v.Uploads += max(a.Uploads, 0)
		switch {
		case a.err != nil:
			gaps = append(gaps, a.node+" does not respond")
		case !v.Since.IsZero() && a.CountedSince.After(v.Since):
			gaps = append(gaps, fmt.Sprintf("the records of %s begin at %s", a.node, a.CountedSince.Format(timeLayout)))
		}
	}
	v.Uncounted = strings.Join(gaps[:min(len(gaps), 3)], "; ")
}
