package auth

import (
	"context"
	"errors"
	"sync"
	"time"
)

// ErrCannotLookUp means a source that knows passwords only.
var ErrCannotLookUp = errors.New("it cannot be queried without a password")

// Answer is what one source says about a user when it is asked by itself.
type Answer struct {
	Source  string
	Took    time.Duration
	Account Account
	Err     error // as Verify and Lookup return it, or ErrCannotLookUp
}

// Trial is what a login would find, and why.
type Trial struct {
	Name    string // the name that the sources were asked about
	Answers []Answer
	Decides int     // the answer that counts at a login; -1 if no source knows the user
	Account Account // of a user who may log in
	Err     error   // why he may not
	// Lost tells that the source knows the user by the name typed, but not by the one that it returns: what a
	// session asks for later, it will not find.
	Lost bool
}

type anew struct{}

// Anew marks the questions of an operator: they go to servers, too, that are left out for a while after a failure.
func Anew(ctx context.Context) context.Context { return context.WithValue(ctx, anew{}, true) }

// IsAnew reports whether Anew has marked a question.
func IsAnew(ctx context.Context) bool { return ctx.Value(anew{}) != nil }

// Try asks every source about a user, past all memory and limits, and with a password unless it is "". As at a login,
// the password goes no further than to the source that decides: behind it, it may be wrong, and count as that.
func (m *Mechanisms) Try(ctx context.Context, user, password string, c Conn) Trial {
	name, err := m.canonical(user)
	if err != nil {
		return Trial{Name: user, Decides: -1, Err: err}
	}
	sources, ok := m.cfg.Source.(chain)
	if !ok {
		sources = chain{{Source: m.cfg.Source}}
	}
	t := Trial{Name: name, Answers: make([]Answer, len(sources)), Decides: -1}
	counts := func(i int) bool {
		err := t.Answers[i].Err
		if sources[i].Apps && (err != nil || password == "") {
			return false
		}
		return !errors.Is(err, ErrUnknownUser) && !errors.Is(err, ErrCannotLookUp)
	}
	rest := 0
	for ; password != "" && rest < len(sources) && t.Decides < 0; rest++ {
		if t.Answers[rest] = sources.try(ctx, sources[rest], name, password, c); counts(rest) {
			t.Decides = rest
		}
	}
	var all sync.WaitGroup
	for i := rest; i < len(sources); i++ {
		all.Go(func() { t.Answers[i] = sources.try(ctx, sources[i], name, "", c) })
	}
	all.Wait()
	for i := rest; i < len(sources) && t.Decides < 0; i++ {
		if counts(i) {
			t.Decides = i
		}
	}
	if t.Decides < 0 {
		t.Err = ErrUnknownUser
		return t
	}
	decided := t.Answers[t.Decides]
	decided.Account.rank = t.Decides
	if t.Err = decided.Err; t.Err != nil {
		return t
	}
	if source := sources[t.Decides]; source.Apps {
		if decided.Account, t.Err = sources.confirm(ctx, source, decided.Account, c); t.Err != nil {
			return t
		}
	}
	if t.Account, t.Err = m.resolve(ctx, decided.Account, user, c); t.Err == nil {
		t.Err = m.CheckLock(t.Account)
	}
	if t.Err != nil || t.Account.Name == name {
		return t
	}
	if known, ok := direct(sources[t.Decides].Source).(AccountSource); ok {
		_, err := known.Lookup(ctx, t.Account.Name, c)
		t.Lost = errors.Is(err, ErrUnknownUser)
	}
	return t
}

// TryProof is Try for the user whom a verified token or ticket names.
func (m *Mechanisms) TryProof(ctx context.Context, p Proof, c Conn) Trial {
	if err := p.checkName(); err != nil {
		return Trial{Name: p.Name, Decides: -1, Err: err}
	}
	c.Shown = true
	t := m.Try(ctx, p.Name, "", c)
	t.Account, t.Err = m.accept(ctx, p, t.Account, t.Err, c)
	return t
}

func (ch chain) try(ctx context.Context, n Named, user, password string, c Conn) Answer {
	ctx, cancel := context.WithTimeout(ctx, limitOf(n.Source))
	defer cancel()
	a := Answer{Source: n.Name}
	source := direct(n.Source)
	began := time.Now()
	if password != "" {
		a.Account, a.Err = ch.ask(ctx, source, user, password, c)
	} else if known, ok := source.(AccountSource); ok {
		a.Account, a.Err = known.Lookup(ctx, user, c)
	} else {
		a.Err = ErrCannotLookUp
	}
	a.Took = time.Since(began)
	a.Account, a.Err = n.sign(a.Account, a.Err)
	return a
}

// limitOf is how long a login waits for a source.
func limitOf(s Source) time.Duration {
	switch s := s.(type) {
	case *memory:
		return s.cfg.Timeout
	case *accountMemory:
		return s.cfg.Timeout
	}
	return questionTimeout
}

// direct returns a source without its memory.
func direct(s Source) Source {
	switch s := s.(type) {
	case *memory:
		return s.Source
	case *accountMemory:
		return s.accounts
	}
	return s
}
