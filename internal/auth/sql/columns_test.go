package sql

import (
	"errors"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"murder/internal/auth"
	"murder/internal/auth/authtest"
)

func TestOwner(t *testing.T) {
	const both, local = "name = '%n' AND domain = '%d'", "name = '%n'"
	for _, c := range []struct{ where, typed, row, want string }{
		{both, "u1@a.example", "username=u1", "u1@a.example"},
		{both, "u1", "username=u2", "u2"},
		{both, "u1@a.example", "username=u2@b.example", "u2@b.example"},
		{both, "u1@a.example", "domain=b.example", "u1@b.example"},
		{both, "u1", "domain=b.example", "u1@b.example"},
		{both, "u1@a.example", "username=u2 domain=b.example", "u2@b.example"},
		{both, "u1@a.example", "username=u2@b.example domain=b.example", "u2@b.example"},
		{both, "u1@a.example", "user=u2", "u2"},
		{both, "u1@a.example", "user=u2 domain=b.example", "u2@b.example"},
		{both, "u1@a.example", "domain=b.example user=u2", "u2"},
		{both, "u1@a.example", "username= domain=", "u1@a.example"},
		{local, "u1@anything.example", "username=u1", "u1"},
		{local, "u1@anything.example", "domain=b.example username=u1", "u1@b.example"},
	} {
		cfg := settings("mysql://murder@127.0.0.1/unused")
		cfg.Query = "SELECT * FROM users WHERE " + c.where
		var order []string
		r := row{}
		for field := range strings.FieldsSeq(c.row) {
			column, value, _ := strings.Cut(field, "=")
			order, r[column] = append(order, column), value
		}
		if got := start(t, cfg).owner(order, r, c.typed); got != c.want {
			t.Errorf("%s with %s where %s: %s, want %s", c.typed, c.row, c.where, got, c.want)
		}
	}
}

func TestNotes(t *testing.T) {
	for query, want := range map[string]string{
		dovecot: "",
		"SELECT username, domain, password FROM u WHERE username = '%n' AND domain = '%d'":              "",
		"SELECT concat(a, '@', b) AS \"user\", (SELECT p FROM q) password FROM u WHERE login = '%u'":    "",
		"SELECT * FROM u WHERE login = '%u'":                                                            "",
		"select u.username, u.password\nfrom u where username = '%n' and domain = '%d'":                 "write username AS user",
		"SELECT password FROM u WHERE username = '%n'":                                                  "",
		"SELECT password, nets AS allow_nets FROM u WHERE login = '%u'":                                 "only from those networks",
		"SELECT password, 'y' AS proxy, `host`, '/var/mail/%d' AS userdb_home FROM u WHERE name = '%u'": "ignored: proxy, host",
	} {
		if got := strings.Join(Notes(query), "\n"); (got == "") != (want == "") || !strings.Contains(got, want) {
			t.Errorf("%s: %q, want %q", query, got, want)
		}
	}
}

func TestMariaDBSite(t *testing.T) {
	t.Parallel()
	db := authtest.StartMariaDB(t, "CREATE TABLE u (name varchar(99), password varchar(255), allow_nets varchar(99))",
		"INSERT INTO u VALUES ('md5', MD5('tulpenzwiebel'), NULL), ('des', 'mehasTfcjwdl2', NULL), ('clear', 'tulpenzwiebel', '10.0.0.0/8'), ('bcrypt', '"+bcrypted+"', NULL)",
		// Like a Galera node outside the primary component, for connections to the database "split".
		"CREATE DATABASE split", "GRANT ALL ON split.* TO murder", "GRANT EXECUTE ON mail.* TO murder", "CREATE VIEW split.u AS SELECT * FROM mail.u",
		"CREATE FUNCTION mail.ready() RETURNS int RETURN 1",
		"DELIMITER //\nCREATE FUNCTION split.ready() RETURNS int BEGIN SIGNAL SQLSTATE '08S01' SET MYSQL_ERRNO = 1047; RETURN 1; END//\nDELIMITER ;\nDO 1")
	cfg := settings(db.URL())
	cfg.Query = "SELECT * FROM u WHERE name = '%u'"
	t.Run("default scheme", func(t *testing.T) {
		for user, scheme := range map[string]string{"md5": "PLAIN-MD5", "des": "crypt", "clear": "PLAIN"} {
			if _, err := start(t, cfg).Verify(t.Context(), user, "tulpenzwiebel", imap); !errors.Is(err, auth.ErrUnavailable) || !strings.Contains(err.Error(), "default_scheme") {
				t.Errorf("%s without a scheme: %v", user, err)
			}
			with := cfg
			with.DefaultScheme = scheme
			s := start(t, with)
			for _, c := range []struct {
				user, password string
				want           error
			}{{user, "tulpenzwiebel", nil}, {user, "x", auth.ErrRejected}, {"bcrypt", "allmine", nil}, {"bcrypt", bcrypted, auth.ErrRejected}} {
				if _, err := s.Verify(t.Context(), c.user, c.password, imap); !errors.Is(err, c.want) {
					t.Errorf("%s with %s: %v, want %v", c.user, scheme, err, c.want)
				}
			}
		}
	})
	t.Run("allow_nets", func(t *testing.T) {
		s := start(t, cfg)
		if a, err := s.Lookup(t.Context(), "clear", imap); err != nil || !slices.Equal(a.AllowNets, []string{"10.0.0.0/8"}) {
			t.Errorf("%+v %v", a, err)
		}
		if got := strings.Join(s.Warnings(t.Context()), "\n"); !strings.Contains(got, "allow_nets") || !strings.Contains(got, "ignored: name") {
			t.Errorf("warnings: %s", got)
		}
	})
	t.Run("node not ready", func(t *testing.T) {
		two := cfg
		two.URLs, two.Query = []string{strings.TrimSuffix(db.URL(), "mail") + "split", db.URL()}, cfg.Query+" AND ready()"
		s := start(t, two)
		if _, err := s.Lookup(t.Context(), "md5", imap); err != nil || len(s.Down()) != 1 {
			t.Errorf("%v, down: %v", err, s.Down())
		}
	})
	t.Run("busy", func(t *testing.T) {
		one := cfg
		one.Connections, one.Timeout, one.Query = 1, time.Second, "SELECT password, SLEEP(0.05) AS userdb_x FROM u WHERE name = '%u'"
		s := start(t, one)
		var all sync.WaitGroup
		for range 30 {
			all.Go(func() {
				if _, err := s.Lookup(t.Context(), "md5", imap); err != nil {
					t.Errorf("waiting for the connection: %v", err)
				}
			})
		}
		all.Wait()
	})
}

// A domain that the query does not compare selects no mailbox, and does not match in a token.
func TestTypedDomain(t *testing.T) {
	t.Parallel()
	cfg := settings(authtest.StartMariaDB(t, "CREATE TABLE u (username varchar(99), domain varchar(99), password varchar(99))",
		"INSERT INTO u VALUES ('alice', 'a.example', '{PLAIN}pw')").URL())
	const a, b = "alice@a.example", "alice@b.example"
	for _, c := range []struct{ query, domains, own, other string }{
		{"SELECT password FROM u WHERE username = '%n'", "", "", ""},
		{"SELECT password FROM u WHERE username = '%n'", "a.example", a, ""},
		{"SELECT password FROM u WHERE username = '%n'", "*", a, b},
		{"SELECT username, password FROM u WHERE username = '%n'", "", "alice", "alice"},
		{"SELECT username, domain, password FROM u WHERE username = '%n'", "", a, a},
		{"SELECT '%u' AS user, password FROM u WHERE username = '%n'", "", "", ""},
		{"SELECT username, password, '/var/mail/%d/%n' AS userdb_home FROM u WHERE username = '%n'", "", "", ""},
		{"SELECT password FROM u WHERE username = '%n' AND (domain = '%d' OR domain IS NULL)", "", a, ""},
	} {
		cfg.Query, cfg.Domains = c.query, strings.Fields(c.domains)
		s := start(t, cfg)
		for user, want := range map[string]string{a: c.own, b: c.other} {
			if got, err := s.Verify(t.Context(), user, "pw", imap); got.Name != want || want == "" && !errors.Is(err, auth.ErrUnknownUser) {
				t.Errorf("%+v, %s: %q %v", c, user, got.Name, err)
			}
		}
		if got, err := s.Lookup(t.Context(), b, auth.Conn{Protocol: "imap", Shown: true}); (err == nil) != (c.domains == "*") {
			t.Errorf("%+v, token for %s: %q %v", c, b, got.Name, err)
		}
	}
}
