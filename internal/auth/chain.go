package auth

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"
)

// Named is a source with the name by which the configuration and the log call it: "file", "ldap.NAME".
type Named struct {
	Name string
	Source
	// Apps marks a source of app passwords: further passwords of users whom others know. One that is wrong there may
	// be right elsewhere, and with a right one the others say whether the user may log in.
	Apps bool
}

// Chain asks several sources in order: the first that knows a user decides. Only an unknown user goes on to
// the next one, never an outage: the next source may know another person by that name. A source that cannot
// tell an unknown user from a wrong password, such as saslauthd, belongs at the end.
func Chain(sources ...Source) Source {
	if len(sources) == 1 {
		if _, named := sources[0].(Named); !named {
			return sources[0]
		}
	}
	var ch chain
	for _, s := range sources {
		switch s := s.(type) {
		case Named:
			ch = append(ch, s)
		case chain:
			ch = append(ch, s...)
		default:
			ch = append(ch, Named{Source: s})
		}
	}
	return ch
}

type chain []Named

var (
	_ AccountSource = chain(nil)
	_ KeySource     = chain(nil)
)

func (ch chain) Verify(ctx context.Context, user, password string, c Conn) (Account, error) {
	var outage error // of a source of app passwords: a refusal is no refusal then
	for i, source := range ch {
		a, err := ch.ask(ctx, source, user, password, c)
		a.rank = i
		switch {
		case source.Apps && err == nil:
			return ch.confirm(ctx, source, a, c)
		case source.Apps && errors.Is(err, ErrRejected), errors.Is(err, ErrUnknownUser):
		case source.Apps:
			_, outage = source.sign(a, err)
		case outage != nil && errors.Is(err, ErrRejected):
			return Account{}, outage
		default:
			return source.sign(source.verified(user, a), err)
		}
	}
	return Account{}, cmp.Or(outage, ErrUnknownUser)
}

// ask asks one source. Who has no app passwords by the name typed may have some by his own: he has typed his address.
func (ch chain) ask(ctx context.Context, source Source, user, password string, c Conn) (Account, error) {
	a, err := active(source.Verify(ctx, user, password, c))
	if errors.Is(err, errNoApps) {
		if known, _ := ch.Lookup(ctx, user, c); known.Name != "" && known.Name != user {
			return source.Verify(ctx, known.Name, password, c)
		}
	}
	return a, err
}

// confirm asks who knows the user of an app password whether he may log in.
func (ch chain) confirm(ctx context.Context, source Named, app Account, c Conn) (Account, error) {
	a, err := ch.Lookup(ctx, app.Name, c)
	if err == nil && domainOf(app.Name) != "" && !strings.EqualFold(a.Name, app.Name) {
		c.Shown = true // the password is that of one domain's user, and not of a namesake whom %n finds
		a, err = ch.Lookup(ctx, app.Name, c)
	}
	if errors.Is(err, ErrUnknownUser) {
		err = fmt.Errorf("%w: the app password is correct, but no source knows the user, or the user may not use %s", ErrRejected, c.Protocol)
	}
	if err != nil {
		return source.sign(Account{}, err)
	}
	a.Source, a.Label, a.Remembered = source.Name, app.Label, app.Remembered
	a.Credential.password = entry{source.Source, app.Name, app.PasswordID}
	a.AllowNets = slices.Concat(a.AllowNets, app.AllowNets)
	return a, nil
}

// sign writes the source's name on its answer.
func (n Named) sign(a Account, err error) (Account, error) {
	if a, err = active(a, err); err == nil {
		a.Source = cmp.Or(a.Source, n.Name)
		return a, nil
	}
	var from *SourceError
	if !errors.As(err, &from) {
		from = &SourceError{Err: err}
	}
	return Account{}, &SourceError{Source: cmp.Or(from.Source, n.Name), Server: from.Server, Err: err}
}

// Lookup believes in a user that no source knows if one of them cannot look up, but not for a token or a ticket: their
// issuers know others, too.
func (ch chain) Lookup(ctx context.Context, user string, c Conn) (Account, error) {
	blind := false
	for i, source := range ch {
		known, ok := source.Source.(AccountSource)
		if source.Apps {
			continue
		}
		if !ok {
			blind = true
			continue
		}
		if a, err := known.Lookup(ctx, user, c); !errors.Is(err, ErrUnknownUser) {
			a.rank, a.Credential.account = i, entry{source: known, user: user}
			return source.sign(a, err)
		}
	}
	if blind && (!c.Shown || c.certificate) {
		return Account{Name: user}, nil
	}
	return Account{}, ErrUnknownUser
}

func (ch chain) KeyMechs() []string {
	var mechs []string
	for i, source := range ch {
		keys, ok := source.Source.(KeySource)
		if !ok {
			return nil
		}
		have := keys.KeyMechs()
		if i == 0 {
			mechs = slices.Clone(have)
		}
		mechs = slices.DeleteFunc(mechs, func(m string) bool { return !slices.Contains(have, m) })
	}
	return mechs
}

func (ch chain) Keys(ctx context.Context, user, mech string) (StoredKeys, error) {
	for _, source := range ch {
		if keys, ok := source.Source.(KeySource); ok {
			k, err := keys.Keys(ctx, user, mech)
			if errors.Is(err, ErrUnknownUser) {
				continue
			}
			k.Account, err = source.sign(source.verified(user, k.Account), err)
			return k, err
		}
	}
	return StoredKeys{}, ErrUnknownUser
}
