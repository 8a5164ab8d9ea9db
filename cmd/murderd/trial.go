package main

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"maps"
	"net/http"
	"net/netip"
	"slices"
	"strings"
	"time"

	"murder/cluster/admin"
	"murder/internal/auth"
	"murder/internal/auth/oidc"
	remotes "murder/internal/auth/servers"
	"murder/internal/mbox"
)

// TryUser implements admin.Process.
func (d *daemon) TryUser(ctx context.Context, q admin.UserQuestion) (admin.UserTrial, error) {
	ctx = auth.Anew(ctx)
	login := d.users.login.Load()
	if login == nil {
		return admin.UserTrial{}, &admin.Error{Code: http.StatusConflict, Message: "this node serves no mail clients", Hint: "ask a frontend: --addr SOCKET there"}
	}
	conn := auth.Conn{Protocol: cmp.Or(q.Protocol, "imap"), Peer: netip.MustParseAddrPort("127.0.0.1:0"), SessionID: "test"}
	var proven []admin.SourceAnswer
	var trial auth.Trial
	if q.Token != "" {
		answer, proof, refused := d.tryToken(ctx, q.Token)
		if refused != nil {
			return *refused, nil
		}
		proven, trial = append(proven, answer), login.TryProof(ctx, proof, conn)
	} else {
		trial = login.Try(ctx, q.User, q.Password, conn)
	}
	t := admin.UserTrial{Name: trial.Name, Verdict: "yes", Answers: proven}
	for i, a := range trial.Answers {
		server := a.Account.Server
		if from := (*auth.SourceError)(nil); errors.As(a.Err, &from) {
			server = from.Server
		}
		t.Answers = append(t.Answers, admin.SourceAnswer{Source: a.Source, Server: cmp.Or(server, d.place(a.Source)), Took: a.Took.Milliseconds(),
			Answer: answerText(a, q.Password != ""), Decides: i == trial.Decides})
	}
	switch {
	case trial.Err == nil:
		d.describe(&t, trial)
		return t, nil
	case errors.Is(trial.Err, auth.ErrUnknownUser) && d.cannotLookUp(trial) && q.Password == "":
		t.Verdict, t.Reason = "unavailable", "a source can tell only with his password: --password"
	case errors.Is(trial.Err, auth.ErrRejected):
		t.Verdict, t.Reason = "no", reasonOf(trial.Err)
	default:
		t.Verdict, t.Reason = "unavailable", reasonOf(trial.Err)
	}
	if q.Password != "" && trial.Decides >= 0 && errors.Is(trial.Err, auth.ErrRejected) && d.users.remotes[trial.Answers[trial.Decides].Source] != nil {
		t.Notes = append(t.Notes, "a wrong password counts there: some directories lock an account after a few")
	}
	return t, nil
}

// tryToken says whom a token proves, or why it proves nobody.
func (d *daemon) tryToken(ctx context.Context, token string) (admin.SourceAnswer, auth.Proof, *admin.UserTrial) {
	issuers, ok := d.users.remotes["oidc"].(*oidc.Issuers)
	if !ok {
		return admin.SourceAnswer{}, auth.Proof{}, &admin.UserTrial{Verdict: "no", Reason: "no issuer is configured: users.oidc", Answers: []admin.SourceAnswer{}}
	}
	began := time.Now()
	proof, err := issuers.Verify(ctx, token)
	answer := admin.SourceAnswer{Source: proof.Source, Took: time.Since(began).Milliseconds(), Answer: "yes: the token belongs to " + proof.Name}
	if err == nil {
		return answer, proof, nil
	}
	answer.Answer, answer.Source = "no: "+reasonOf(err), "oidc"
	if from := (*auth.SourceError)(nil); errors.As(err, &from) {
		answer.Source, answer.Server = from.Source, from.Server
	}
	refused := &admin.UserTrial{Verdict: "no", Reason: reasonOf(err), Answers: []admin.SourceAnswer{answer}}
	if !errors.Is(err, auth.ErrRejected) {
		refused.Verdict = "unavailable"
	}
	return answer, proof, refused
}

func (d *daemon) cannotLookUp(trial auth.Trial) bool {
	for _, a := range trial.Answers {
		if errors.Is(a.Err, auth.ErrCannotLookUp) {
			return true
		}
	}
	return false
}

// place is where a source is, if it has not said who has answered: of servers those that do not.
func (d *daemon) place(source string) string {
	switch source {
	case "file":
		return d.cfg.Users.File
	case "app_passwords":
		return d.cfg.Users.AppPasswords
	case "saslauthd":
		return d.cfg.Users.Saslauthd
	}
	if remote := d.users.remotes[source]; remote != nil {
		return strings.Join(slices.Sorted(maps.Keys(remote.Down())), ", ")
	}
	return ""
}

// describe says what a user gets who may log in.
func (d *daemon) describe(t *admin.UserTrial, trial auth.Trial) {
	a := trial.Account
	t.User, t.Groups, t.Admin, t.Proxy, t.Label, t.Home = a.Name, a.Groups, a.Admin, a.Proxy, a.Label, a.Home
	inbox := namespace(&d.cfg.Namespace).Inbox(mbox.UserID(a.Name))
	t.Mailbox = string(inbox)
	if e, ok := d.node.View().Get(inbox); ok && e.State == mbox.Active {
		t.Backend = string(e.Location.Server())
	}
	for _, nets := range a.AllowNets {
		t.Notes = append(t.Notes, "only from "+nets+" (allow_nets)")
	}
	if trial.Lost {
		t.Notes = append(t.Notes, fmt.Sprintf("groups will be lost: the filter does not find %s", a.Name))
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
		return "no: " + reasonOf(a.Err)
	}
	return "no answer: " + reasonOf(a.Err)
}

// reasonOf is the part of an error that an operator does not know yet.
func reasonOf(err error) string {
	text := err.Error()
	for _, known := range []error{auth.ErrUnavailable, auth.ErrExpired, auth.ErrRejected, remotes.ErrDown} {
		text = strings.TrimPrefix(text, known.Error()+": ")
	}
	switch text {
	case auth.ErrUnknownUser.Error():
		return "no source knows him"
	case auth.ErrRejected.Error():
		return "wrong password"
	case auth.ErrExpired.Error():
		return "the password is right, but has expired"
	}
	return text
}

// askForget is put to the processes of all nodes.
const askForget = "process-forget"

// ForgetUser implements admin.Process.
func (d *daemon) ForgetUser(ctx context.Context, user string, everywhere bool) error {
	name := user
	if user != "" {
		id, err := namespace(&d.cfg.Namespace).Canonical(user)
		if err != nil {
			return &admin.Error{Code: http.StatusBadRequest, Message: err.Error()}
		}
		name = string(id)
	}
	if !everywhere {
		d.users.forget(name)
		return nil
	}
	replies, err := d.node.AskAll(ctx, askForget, name)
	if err != nil {
		return err
	}
	var missing []string
	for _, r := range replies {
		if r.Err != nil {
			missing = append(missing, r.Node+": "+r.Err.Error())
		}
	}
	if len(missing) > 0 {
		return &admin.Error{Code: http.StatusServiceUnavailable, Message: "not forgotten on " + strings.Join(missing, "; ")}
	}
	return nil
}
