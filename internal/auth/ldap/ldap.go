// Package ldap finds users in a directory and checks their passwords there.
//
// A login searches for the user's entry, as a service account or anonymously, and then binds to that entry with the
// user's password. So the directory's password policy applies, and no hash is read. The account's name (name.go),
// state (state.go) and groups (groups.go) come from the entry, whatever the credential. Referrals are never followed.
package ldap

import (
	"context"
	"crypto/tls"
	"errors"
	"fmt"
	"log/slog"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	"github.com/go-ldap/ldap/v3"
	"github.com/prometheus/client_golang/prometheus"

	"murder/internal/auth"
	"murder/internal/auth/servers"
	"murder/internal/auth/template"
)

// Config describes one directory. The keys of the configuration have the same names.
type Config struct {
	Name           string   // of the source: ldap.NAME
	URLs           []string // ldaps://, ldap:// with STARTTLS, or ldapi://, in the order of preference
	TLS            func(host string) *tls.Config
	AllowPlaintext bool // ldap:// without STARTTLS

	BindDN   string                 // "" searches anonymously
	Password func() (string, error) // of BindDN, asked for at each new connection

	Base    string
	Filter  string   // a template
	Domains []string // of its users, for a Filter that does not compare the domain

	NameAttribute   string // holds the mailbox's owner; "" for the name that was asked about
	GroupsAttribute string
	GroupBase       string // groups elsewhere do not count
	GroupFilter     string // instead of the attribute: a template, in which %D is the user's DN
	GroupName       string // the attribute that names a group
	HomeAttribute   string

	// PrivilegedGroups returns the groups that the configuration gives rights to, each a full DN or a name. An account in
	// one of them has it among its GroupAliases as it is written here.
	PrivilegedGroups    func() []string
	AllowAmbiguousNames bool     // NameAttribute may have several values, and several entries the same one
	IgnoreState         []string // attributes that block no account
	PasswordPolicy      string   // DN of OpenLDAP's default policy

	Connections int           // to each server
	Timeout     time.Duration // of one question

	Logger  *slog.Logger
	Metrics prometheus.Registerer
}

// Source is a directory.
type Source struct {
	cfg         Config
	filter      template.Template
	groupFilter template.Template
	groupBase   *ldap.DN
	attributes  []string // to read from a user's entry
	servers     *servers.List
	pools       []*pool // one for each server

	root   atomic.Pointer[string] // see namingContext
	mu     sync.Mutex
	warned map[string]time.Time // by message
}

var _ auth.AccountSource = (*Source)(nil)

// New returns the source. It connects to nothing.
func New(cfg Config) (*Source, error) {
	s := &Source{cfg: cfg, groupBase: parseDN(cfg.GroupBase), warned: map[string]time.Time{}}
	s.attributes = slices.DeleteFunc(append(slices.Concat(stateAttributes(), passwordTimes, loginTimes), entryVersion, entryTime, cfg.NameAttribute, cfg.HomeAttribute, cfg.GroupsAttribute), func(a string) bool {
		return a == "" || strings.EqualFold(a, tokenGroups)
	})
	s.servers = servers.New(cfg.Name, cfg.URLs, func(i int) error { return s.pools[i].greet() }, cfg.Logger, cfg.Metrics)
	var err error
	if s.filter, err = template.Parse(cfg.Filter, ""); err != nil {
		return nil, fmt.Errorf("filter: %w", err)
	}
	if s.groupFilter, err = template.Parse(cfg.GroupFilter, "D"); err != nil {
		return nil, fmt.Errorf("group_filter: %w", err)
	}
	for _, text := range cfg.URLs {
		p, err := newPool(&s.cfg, text)
		if err != nil {
			return nil, err
		}
		s.pools = append(s.pools, p)
	}
	return s, nil
}

// Close ends the connections.
func (s *Source) Close() {
	for _, p := range s.pools {
		p.close()
	}
}

// Down returns the servers that do not answer, and why.
func (s *Source) Down() map[string]error { return s.servers.Down() }

// Unavailable reports whether all servers are down.
func (s *Source) Unavailable() bool { return s.servers.AllDown() }

// Greet opens a new connection to each server.
func (s *Source) Greet() { s.servers.Greet() }

// Retry asks the servers that do not answer again.
func (s *Source) Retry(ctx context.Context) {
	s.servers.Retry(ctx, func(ctx context.Context, i int) error {
		_, _, err := s.pools[i].searcher(ctx)
		return err
	})
}

// Verify implements auth.Source.
func (s *Source) Verify(ctx context.Context, user, password string, c auth.Conn) (auth.Account, error) {
	entry, server, err := s.find(ctx, user, c)
	if err != nil {
		return auth.Account{}, auth.From(server, err)
	}
	var controls []ldap.Control
	err = s.servers.Ask(ctx, func(ctx context.Context, i int) (err error) {
		server = s.servers.Name(i)
		controls, err = s.pools[i].bind(ctx, entry.DN, password)
		return err
	})
	if err := s.bindRefusal(ctx, entry, controls, err); err != nil {
		if refused := (*auth.StateError)(nil); errors.As(err, &refused) { // the cache drops the account by this name too
			name, _ := namingValue(entry, s.cfg.NameAttribute)
			err = &auth.StateError{Name: name, State: refused.State, Detail: refused.Detail}
		}
		return auth.Account{}, auth.From(server, err)
	}
	return s.account(ctx, user, server, entry, c, true)
}

// Lookup implements auth.AccountSource.
func (s *Source) Lookup(ctx context.Context, user string, c auth.Conn) (auth.Account, error) {
	entry, server, err := s.find(ctx, user, c)
	if err != nil {
		return auth.Account{}, auth.From(server, err)
	}
	return s.account(ctx, user, server, entry, c, false)
}

// find returns the one entry that the filter finds for a user, and the server that was asked.
func (s *Source) find(ctx context.Context, user string, c auth.Conn) (entry *ldap.Entry, server string, err error) {
	values, err := s.values(ctx, user, c)
	if err != nil {
		return nil, "", err
	}
	r, err := s.search(ctx, s.userQuery(s.filter.Fill(values, ldap.EscapeFilter), 2, s.attributes...))
	switch {
	case err != nil:
		return nil, r.server, err
	case len(r.entries) == 0:
		return nil, r.server, auth.ErrUnknownUser
	case len(r.entries) > 1:
		return nil, r.server, fmt.Errorf("%w: filter finds %s twice (%s and %s): narrow base or filter", auth.ErrUnavailable, user, r.entries[0].DN, r.entries[1].DN)
	case r.truncated: // the server's size limit is 1
		return nil, r.server, fmt.Errorf("%w: filter finds %s twice (%s and another entry): narrow base or filter", auth.ErrUnavailable, user, r.entries[0].DN)
	}
	return r.entries[0], r.server, nil
}

// values returns what fills the filter for a user. The domain must be compared if it is part of a proven name, or would
// become part of the mailbox name. Where the filter would find the user in any domain, %n is then the whole name.
func (s *Source) values(ctx context.Context, user string, c auth.Conn) (template.Values, error) {
	values := template.For(user, c.Protocol)
	probe, ok := values.Probe(s.cfg.Domains)
	if !ok || !s.filter.Uses('n') || !c.Shown && s.cfg.NameAttribute != "" {
		return values, nil
	}
	r, err := s.search(ctx, s.userQuery(s.filter.Fill(template.For(probe, c.Protocol), ldap.EscapeFilter), 1, noAttributes))
	if err != nil {
		return nil, err
	}
	if len(r.entries) > 0 {
		s.warn("the filter does not compare a user's domain, so %n is the whole name", "user", user, "hint", "if the domain is this directory's, list it in domains")
		values = values.Whole()
	}
	return values, nil
}

// account returns the account of an entry. bound means that the directory has accepted the user's password, which
// proves that a lockout is over.
func (s *Source) account(ctx context.Context, user, server string, entry *ldap.Entry, c auth.Conn, bound bool) (auth.Account, error) {
	a := auth.Account{Source: s.cfg.Name, Server: server, Entry: entry.DN, PasswordID: passwordID(entry)}
	if s.cfg.HomeAttribute != "" {
		a.Home = entry.GetEqualFoldAttributeValue(s.cfg.HomeAttribute)
	}
	var err error
	if a.Name, err = s.mailboxName(ctx, entry, user, c.Protocol); err != nil {
		return auth.Account{}, auth.From(server, err)
	}
	if a.State, a.StateDetail, err = s.state(ctx, entry, bound || s.ignores(lockout)); err != nil {
		return auth.Account{}, auth.From(server, fmt.Errorf("password policy of %s: %w", a.Name, err))
	}
	// A blocked account must not look like an outage, in which cached credentials still work.
	if err := s.addGroups(ctx, &a, entry, c.Protocol); err != nil && a.State == auth.Active {
		return auth.Account{}, auth.From(server, fmt.Errorf("groups of %s: %w", a.Name, err))
	}
	return a, nil
}

// warn logs a message at most once a minute: the cause recurs at every login.
func (s *Source) warn(message string, args ...any) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if time.Since(s.warned[message]) >= time.Minute {
		s.warned[message] = time.Now()
		s.cfg.Logger.With("source", s.cfg.Name).Warn(message, args...)
	}
}
