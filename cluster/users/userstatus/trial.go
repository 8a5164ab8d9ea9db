package userstatus

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"net/http"
	"net/netip"
	"slices"
	"strings"
	"time"

	"murder/cluster/admin"
	"murder/cluster/peer/identity"
	"murder/internal/auth"
	"murder/internal/auth/oidc"
	remotes "murder/internal/auth/servers"
	"murder/internal/mbox"
)

// Tester tries logins with the sources of one frontend.
type Tester struct {
	Login     *auth.Mechanisms
	Issuers   *oidc.Issuers // nil if none is configured
	Namespace mbox.Namespace
	View      mbox.View
	// Remote reports whether a source is a directory or a database.
	Remote func(source string) bool
	// Place returns a source's file, or its servers that are down.
	Place func(source string) string
}

var errNoSources = &admin.Error{Code: http.StatusConflict, Message: "this node serves no mail clients",
	Hint: "query a frontend: run the command there, or use --addr"}

// Try tests a login on this node. A coordinator that serves no clients has a frontend test it.
func (s *Service) Try(ctx context.Context, q admin.UserQuestion) (admin.UserTrial, error) {
	if s.cfg.Tester() != nil || s.host.Role != identity.Coordinator || !s.host.Member() {
		return s.tryForCoordinator(ctx, identity.Member{}, q)
	}
	// Only one is tried, because a wrong password counts towards a lockout.
	reports, _ := s.reports(ctx, q.User)
	at := slices.IndexFunc(reports, func(r report) bool { _, serves := r.Problems[admin.CheckLogin]; return serves })
	if at < 0 {
		return admin.UserTrial{}, errNoSources
	}
	node := s.host.Node(reports[at].Node)
	t, err := callTrial.Call(ctx, s.host, node, q)
	if err != nil {
		return t, &admin.Error{Code: http.StatusConflict, Message: node.ID + " did not run the test: " + err.Error(), Hint: errNoSources.Hint}
	}
	t.Notes = append(t.Notes, "tested on "+node.ID)
	return t, nil
}

func (s *Service) tryForCoordinator(ctx context.Context, _ identity.Member, q admin.UserQuestion) (admin.UserTrial, error) {
	tester := s.cfg.Tester()
	if tester == nil {
		return admin.UserTrial{}, errNoSources
	}
	return tester.try(ctx, q), nil
}

// try attempts a login without the caches and reports what each source responded.
func (tr *Tester) try(ctx context.Context, q admin.UserQuestion) admin.UserTrial {
	ctx = auth.Anew(ctx)
	conn := auth.Conn{Protocol: cmp.Or(q.Protocol, "imap"), Peer: netip.MustParseAddrPort("127.0.0.1:0"), SessionID: "test"}
	var proven []admin.SourceAnswer
	var trial auth.Trial
	if q.Token != "" {
		answer, proof, refused := tr.tryToken(ctx, q.Token)
		if refused != nil {
			return *refused
		}
		proven, trial = append(proven, answer), tr.Login.TryProof(ctx, proof, conn)
	} else {
		trial = tr.Login.Try(ctx, q.User, q.Password, conn)
	}
	t := admin.UserTrial{Name: trial.Name, Verdict: "yes", Answers: proven}
	for i, a := range trial.Answers {
		server := a.Account.Server
		if from := (*auth.SourceError)(nil); errors.As(a.Err, &from) {
			server = from.Server
		}
		t.Answers = append(t.Answers, admin.SourceAnswer{Source: a.Source, Server: cmp.Or(server, tr.Place(a.Source)), Took: a.Took.Milliseconds(),
			Answer: answerText(a, q.Password != ""), Decides: i == trial.Decides})
	}
	switch {
	case trial.Err == nil:
		tr.describe(&t, trial)
		return t
	case errors.Is(trial.Err, auth.ErrUnknownUser) && cannotLookUp(trial) && q.Password == "":
		t.Verdict, t.Reason = "unavailable", "a source can check this user only with the password: use --password"
	case errors.Is(trial.Err, auth.ErrRejected):
		t.Verdict, t.Reason = "no", Reason(trial.Err)
	default:
		t.Verdict, t.Reason = "unavailable", Reason(trial.Err)
	}
	if local, _, ok := strings.Cut(trial.Name, "@"); ok && t.Verdict == "no" && errors.Is(trial.Err, auth.ErrUnknownUser) {
		if _, exists := tr.View.Get(tr.Namespace.Inbox(mbox.UserID(local))); exists {
			t.Notes = append(t.Notes, trial.Name+" is not a login name; "+local+" has an inbox")
		}
	}
	if q.Password != "" && trial.Decides >= 0 && errors.Is(trial.Err, auth.ErrRejected) && tr.Remote(trial.Answers[trial.Decides].Source) {
		t.Notes = append(t.Notes, "a wrong password counts as a failed login there: some directories lock an account after a few")
	}
	return t
}

// tryToken says whom a token proves, or why it proves nobody.
func (tr *Tester) tryToken(ctx context.Context, token string) (admin.SourceAnswer, auth.Proof, *admin.UserTrial) {
	if tr.Issuers == nil {
		return admin.SourceAnswer{}, auth.Proof{}, &admin.UserTrial{Verdict: "no", Reason: "no issuer is configured: users.oidc", Answers: []admin.SourceAnswer{}}
	}
	began := time.Now()
	proof, err := tr.Issuers.Verify(ctx, token)
	answer := admin.SourceAnswer{Source: proof.Source, Took: time.Since(began).Milliseconds(), Answer: "yes: the token belongs to " + proof.Name}
	if err == nil {
		return answer, proof, nil
	}
	answer.Answer, answer.Source = "no: "+Reason(err), "oidc"
	if from := (*auth.SourceError)(nil); errors.As(err, &from) {
		answer.Source, answer.Server = from.Source, from.Server
	}
	refused := &admin.UserTrial{Verdict: "no", Reason: Reason(err), Answers: []admin.SourceAnswer{answer}}
	if !errors.Is(err, auth.ErrRejected) {
		refused.Verdict = "unavailable"
	}
	return answer, proof, refused
}

func cannotLookUp(trial auth.Trial) bool {
	for _, a := range trial.Answers {
		if errors.Is(a.Err, auth.ErrCannotLookUp) {
			return true
		}
	}
	return false
}

// describe says what a user gets who may log in.
func (tr *Tester) describe(t *admin.UserTrial, trial auth.Trial) {
	a := trial.Account
	t.User, t.Groups, t.Admin, t.Proxy, t.Label, t.Home = a.Name, a.Groups, a.Admin, a.Proxy, a.Label, a.Home
	inbox := tr.Namespace.Inbox(mbox.UserID(a.Name))
	t.Mailbox = string(inbox)
	if e, ok := tr.View.Get(inbox); ok && e.State == mbox.Active {
		t.Backend = string(e.Location.Server())
	}
	for _, nets := range a.AllowNets {
		t.Notes = append(t.Notes, "only from "+nets+" (allow_nets)")
	}
	if trial.Lost {
		t.Notes = append(t.Notes, fmt.Sprintf("groups will be lost: the filter does not find %s; "+
			"make it also match the attribute in name", a.Name))
	}
}

// answerText says what a source has answered, in a few words.
func answerText(a auth.Answer, password bool) string {
	switch {
	case a.Err == nil:
		text := "yes"
		if a.Account.Entry != "" {
			text += ": " + a.Account.Entry
		}
		if a.Account.Label != "" {
			text += " (" + a.Account.Label + ")"
		}
		return text
	case errors.Is(a.Err, auth.ErrUnknownUser):
		return "unknown"
	case errors.Is(a.Err, auth.ErrCannotLookUp):
		return "needs the password"
	case errors.Is(a.Err, auth.ErrRejected):
		return "no: " + Reason(a.Err)
	}
	return "no answer: " + Reason(a.Err)
}

// Reason is the part of an error that an operator does not know yet.
func Reason(err error) string {
	text := err.Error()
	for _, known := range []error{auth.ErrUnavailable, auth.ErrExpired, auth.ErrRejected, remotes.ErrDown} {
		text = strings.TrimPrefix(text, known.Error()+": ")
	}
	switch text {
	case auth.ErrUnknownUser.Error():
		return "no source knows this user"
	case auth.ErrRejected.Error():
		return "wrong password"
	case auth.ErrExpired.Error():
		return "the password is correct, but has expired"
	}
	return text
}
