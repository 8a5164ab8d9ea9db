// Package sql finds users in a database, by the query that Dovecot would put: PostgreSQL, MariaDB and MySQL.
package sql

import (
	"context"
	"crypto/tls"
	"errors"
	"fmt"
	"log/slog"
	"slices"
	"strings"
	"sync"
	"time"

	"github.com/prometheus/client_golang/prometheus"

	"murder/internal/auth"
	"murder/internal/auth/pwhash"
	"murder/internal/auth/servers"
	"murder/internal/auth/template"
)

// Config describes one database. The keys of the configuration have the same names.
type Config struct {
	Name           string   // of the source: sql.NAME
	URLs           []string // postgres:// or mysql://, in the order of preference
	Password       func() (string, error)
	TLS            func(host string) *tls.Config // nil verifies with the system's CAs
	AllowPlaintext bool
	Query          string
	Domains        []string      // of its users, for a Query that does not compare the domain
	DefaultScheme  string        // of passwords that do not say what they are
	Connections    int           // to each server
	Timeout        time.Duration // of one question
	Logger         *slog.Logger
	Metrics        prometheus.Registerer
}

// Source is a database.
type Source struct {
	cfg       Config
	query     template.Query // for what it asks; each database has it with its own placeholders
	servers   *servers.List
	databases []database
	turns     []chan struct{} // for each database, a place for each of its connections
	odd       sync.Once       // columns that mean nothing here have been named
	anyDomain sync.Once       // a domain that the query does not compare has been logged
}

var _ auth.AccountSource = (*Source)(nil)

// row is what the query returns for one password, by the names of the columns in lower case. NULL is left out.
type row map[string]string

// answer is what the query returns for one user, and the names of its columns even for nobody.
type answer struct {
	columns []string
	rows    []row
}

// database is one server.
type database interface {
	// ask puts the query. An error wraps servers.ErrDown or ErrSlow if it says nothing about the question.
	ask(ctx context.Context, user template.Values) (answer, error)
	// greet tells whether the server takes a new connection.
	greet() error
	close()
}

// New returns the source. It connects to nothing.
func New(cfg Config) (*Source, error) {
	query, err := template.ParseQuery(cfg.Query, func(int) string { return "?" })
	if err != nil {
		return nil, fmt.Errorf("query: %w", err)
	}
	s := &Source{cfg: cfg, query: query}
	var names []string
	for _, text := range cfg.URLs {
		db, name, err := open(&s.cfg, text)
		if err != nil {
			return nil, err
		}
		s.databases, names = append(s.databases, db), append(names, name)
		s.turns = append(s.turns, make(chan struct{}, max(cfg.Connections, 1)))
	}
	s.servers = servers.New(cfg.Name, names, func(i int) error { return s.databases[i].greet() }, cfg.Logger, cfg.Metrics)
	return s, nil
}

// Close ends the connections.
func (s *Source) Close() {
	for _, db := range s.databases {
		db.close()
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
		_, err := s.databases[i].ask(ctx, template.For(nobody, "imap"))
		return err
	})
}

// Verify implements auth.Source. A user may have several passwords, each in a row of its own.
func (s *Source) Verify(ctx context.Context, user, password string, c auth.Conn) (auth.Account, error) {
	found, server, err := s.find(ctx, user, c)
	if err == nil {
		err = found.complete()
	}
	if err != nil {
		return auth.Account{}, auth.From(server, err)
	}
	// Unless a row matches: an account that is inactive in all its rows is refused for that.
	if _, err = s.activeAccount(user, server, found); err == nil {
		err = auth.ErrRejected
	}
	for _, r := range found.rows {
		if r["password"] == "" {
			continue
		}
		switch wrong := pwhash.Check(ctx, pwhash.WithScheme(s.cfg.DefaultScheme, r["password"]), password); {
		case wrong == nil:
			a, err := s.activeAccount(user, server, answer{found.columns, []row{r}})
			a.PasswordID = found.passwordID()
			return a, err
		case errors.Is(wrong, pwhash.ErrMismatch):
		case s.cfg.DefaultScheme == "" && ctx.Err() == nil && !strings.ContainsAny(r["password"][:1], "{$"):
			err = fmt.Errorf("password of %s: %w: it names no scheme: set default_scheme", user, auth.ErrUnavailable)
		default:
			err = fmt.Errorf("password of %s: %w: %w", user, auth.ErrUnavailable, wrong)
		}
	}
	return auth.Account{}, auth.From(server, err)
}

// Lookup implements auth.AccountSource.
func (s *Source) Lookup(ctx context.Context, user string, c auth.Conn) (auth.Account, error) {
	found, server, err := s.find(ctx, user, c)
	if err != nil {
		return auth.Account{}, auth.From(server, err)
	}
	a, err := s.activeAccount(user, server, found)
	a.Label, a.PasswordID = "", found.passwordID()
	return a, err
}

// passwordID changes with any of the passwords that allow a login, but not with the order of the rows.
func (a answer) passwordID() (sum uint64) {
	for _, r := range a.rows {
		if state, _ := r.state(); state == auth.Active {
			sum += auth.PasswordID(r["password"])
		}
	}
	return sum
}

// HasPasswords reports whether a user has a password for any protocol of mail clients. A disabled row counts, because
// its state may be that of the account.
func (s *Source) HasPasswords(ctx context.Context, user string) (bool, error) {
	for _, protocol := range []string{"imap", "pop3", "sieve", "http", "nntp", "smtp"} {
		found, _, err := s.find(ctx, user, auth.Conn{Protocol: protocol})
		if err != nil && !errors.Is(err, auth.ErrUnknownUser) {
			return false, err
		}
		if slices.ContainsFunc(found.rows, func(r row) bool { return r["password"] != "" }) {
			return true, nil
		}
	}
	return false, nil
}

// nobody is a user whom no database has.
const nobody = "murder-config-check"

// Check finds out whether the query can let anybody in.
func (s *Source) Check(ctx context.Context) error {
	found, server, err := s.find(ctx, nobody, auth.Conn{Protocol: "imap"})
	if err == nil || errors.Is(err, auth.ErrUnknownUser) {
		err = found.complete()
	}
	if err != nil {
		return auth.From(server, err)
	}
	return nil
}

// complete reports a query that forgets the passwords.
func (a answer) complete() error {
	if !slices.Contains(a.columns, "password") {
		return fmt.Errorf("%w: query returns no password column, only %s: write AS password (or NULL AS password to disable password logins)", auth.ErrUnavailable, strings.Join(a.columns, ", "))
	}
	return nil
}

// values returns the query's values for a user. The domain must be compared if it is part of a proven name, or would
// become part of the mailbox name. Where the query would find the user in any domain, %n is then the whole name.
func (s *Source) values(ctx context.Context, user string, c auth.Conn) (values template.Values, server string, err error) {
	values = template.For(user, c.Protocol)
	probe, ok := values.Probe(s.cfg.Domains)
	if !ok || !s.query.SplitsName() {
		return values, "", nil
	}
	found, server, err := s.ask(ctx, template.For(probe, c.Protocol))
	admits := func(r row) bool {
		return c.Shown || strings.HasSuffix(strings.ToLower(s.owner(found.columns, r, probe)), template.NoDomain)
	}
	if err == nil && slices.ContainsFunc(found.rows, admits) {
		s.anyDomain.Do(func() {
			s.cfg.Logger.Warn("the query does not compare a user's domain, so %n is the whole name", "source", s.cfg.Name, "user", user,
				"hint", "if the domain is this database's, list it in domains")
		})
		values = values.Whole()
	}
	return values, server, err
}

// ask runs the query on the first server that responds.
func (s *Source) ask(ctx context.Context, values template.Values) (found answer, server string, err error) {
	err = s.servers.Ask(ctx, func(ctx context.Context, i int) (err error) {
		server = s.servers.Name(i)
		select { // the wait for a free connection is not the query's time
		case s.turns[i] <- struct{}{}:
			defer func() { <-s.turns[i] }()
		case <-ctx.Done():
			return ctx.Err()
		}
		ctx, cancel := context.WithTimeout(ctx, s.cfg.Timeout)
		defer cancel()
		found, err = s.databases[i].ask(ctx, values)
		return err
	})
	if err != nil && !errors.Is(err, auth.ErrUnavailable) {
		err = fmt.Errorf("%w: query: %w", auth.ErrUnavailable, err)
	}
	return found, server, err
}

// find returns the rows of one user.
func (s *Source) find(ctx context.Context, user string, c auth.Conn) (found answer, server string, err error) {
	values, server, err := s.values(ctx, user, c)
	if err == nil {
		found, server, err = s.ask(ctx, values)
	}
	if err != nil {
		return found, server, err
	}
	s.odd.Do(func() {
		if odd := ignored(found.columns); len(odd) > 0 {
			s.cfg.Logger.Warn("the query returns unknown columns", "source", s.cfg.Name, "columns", strings.Join(odd, ","), "known", strings.Join(columns, ","))
		}
	})
	if len(found.rows) == 0 {
		return found, server, auth.ErrUnknownUser
	}
	first := s.owner(found.columns, found.rows[0], user)
	for _, r := range found.rows[1:] {
		if other := s.owner(found.columns, r, user); other != first {
			return found, server, fmt.Errorf("%w: query finds %s twice (%s and %s): narrow it", auth.ErrUnavailable, user, first, other)
		}
	}
	return found, server, nil
}
