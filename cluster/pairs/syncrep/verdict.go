package syncrep

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"strings"
	"time"

	"murder/cluster/admin"
	"murder/cluster/backends"
	"murder/cluster/pairs/supervisor"
	"murder/cluster/peer/identity"
	"murder/cluster/peer/outcome"
	"murder/cluster/service"
	"murder/fsm"
	"murder/internal/mbox"
	"murder/internal/recent"
)

var (
	callJudge   = service.Method[mbox.Server, supervisor.Verdict]{Name: "sync-judge", Access: service.Coordinators, NotToAgents: true, Waiting: true} // a coordinator to the leader
	callAccount = service.Method[accountRequest, account]{Name: "sync-account", Access: service.Coordinators, NotToAgents: true}                      // the leader to the frontends
)

const (
	judgeLimit = 20 * time.Second
	askLimit   = 2 * time.Second
	timeLayout = time.DateTime + " MST"
)

// TraceCommand returns the command that lists a backend's mail with one copy.
func TraceCommand[S ~string](backend S) string {
	return "murderctl trace --unprotected " + admin.ShellWord(backend)
}

func timeOf(unixMilli int64) time.Time {
	if unixMilli == 0 {
		return time.Time{}
	}
	return time.UnixMilli(unixMilli)
}

// Judge returns the verdict on a backend, or nil if it has no record. It runs on a coordinator. Once the backend is fenced, it
// seals the witness, and a safe verdict is final.
func (s *Service) Judge(ctx context.Context, backend mbox.Server) (*supervisor.Verdict, error) {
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
	verdict, err := callJudge.Leader(ctx, s.host, backend)
	if err != nil {
		return nil, fmt.Errorf("finding out whether %s was protected: %w", backend, err)
	}
	return &verdict, nil
}

func (s *Service) serveJudge(ctx context.Context, _ identity.Member, backend mbox.Server) (supervisor.Verdict, error) {
	w := s.watches.Of(backend)
	if w == nil || w.Replica == "" {
		return supervisor.Verdict{}, outcome.NotProposed("the leader does not watch %s yet", backend)
	}

	verdict, err := w.judge(ctx)
	if err != nil {
		return verdict, outcome.NotProposed("%v", err)
	}
	return verdict, nil
}

func (w *pairWatch) judge(ctx context.Context) (supervisor.Verdict, error) {
	p := w.pair(w.Backend)
	record, err := p.read(ctx, p.raft)
	if err != nil {
		return supervisor.Verdict{}, err
	}

	// Frontends are asked first, because one drops its note when a place has it.
	var notes error
	if record.Status == fsm.ProtectionIn && record.MayHaveNotes() {
		notes = w.askAccounts(ctx, accountRequest{Backend: w.Backend, Index: w.host.State().Index()}).objection()
		sealed := record.Seal
		if record, err = p.read(ctx, p.raft); err != nil {
			return supervisor.Verdict{}, err
		}
		if record.Seal != sealed {
			return supervisor.Verdict{}, errOvertaken
		}
	}

	record, noWitness := w.review(ctx, record)
	if record.Status == fsm.ProtectionIn {
		if restored := w.inspector.CheckCounter(ctx); restored != nil {
			record.Status, record.Cause = fsm.ProtectionOut, restored.Error()
		}
	}
	if err := ctx.Err(); err != nil {
		return supervisor.Verdict{}, err
	}
	verdict := verdictOf(record, cmp.Or(notes, noWitness))
	if !verdict.Safe {
		accounts := w.askAccounts(ctx, accountRequest{Backend: w.Backend, From: timeOf(record.Entered), Count: true})
		accounts.addTo(&verdict)
	}
	return verdict, nil
}

// verdictOf returns the verdict without its counts. objection is what the frontends or the witness have to say against the record.
func verdictOf(record fsm.Protection, objection error) supervisor.Verdict {
	noted, hasNote := errors.AsType[*noteError](objection)
	switch {
	case record.Status != fsm.ProtectionIn:
		return supervisor.Verdict{Since: timeOf(record.Since), Cause: record.Cause}
	case hasNote:
		return supervisor.Verdict{Since: noted.since, Cause: noted.Error()}
	case objection != nil:
		return supervisor.Verdict{Unknown: true, Cause: objection.Error()}
	}
	return supervisor.Verdict{Safe: true}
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

type accounts []service.Reply[account]

// askAccounts is not service.Survey, which would wait for the dead backend's agent.
func (s *Service) askAccounts(ctx context.Context, req accountRequest) accounts {
	ctx, cancel := context.WithTimeout(ctx, askLimit)
	defer cancel()
	return callAccount.Collect(ctx, s.host, service.Nodes(s.host.State(), backends.ServesClients), req)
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
		if a.Err != nil {
			silent = append(silent, a.Node.ID)
		} else if !a.Out.Unreported.IsZero() {
			return &noteError{a.Node.ID, a.Out.Unreported}
		}
	}
	if len(silent) > 0 {
		return fmt.Errorf("frontend %s does not respond", admin.Few(silent))
	}
	return nil
}

func (list accounts) addTo(v *supervisor.Verdict) {
	var gaps []string
	for _, a := range list {
		v.Messages, v.IMAPCommands = v.Messages+max(a.Out.Messages, 0), v.IMAPCommands+max(a.Out.IMAPCommands, 0)
		v.Uploads += max(a.Out.Uploads, 0)
		switch {
		case a.Err != nil:
			gaps = append(gaps, a.Node.ID+" does not respond")
		case !v.Since.IsZero() && a.Out.CountedSince.After(v.Since):
			gaps = append(gaps, fmt.Sprintf("the records of %s begin at %s", a.Node.ID, a.Out.CountedSince.Format(timeLayout)))
		}
	}
	v.Uncounted = strings.Join(gaps[:min(len(gaps), 3)], "; ")
}
