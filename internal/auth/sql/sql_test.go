package sql

import (
	"errors"
	"log/slog"
	"reflect"
	"strings"
	"testing"
	"time"

	"murder/internal/auth"
	"murder/internal/auth/authtest"
)

var imap = auth.Conn{Protocol: "imap"}

// As Postfixadmin has it, and Dovecot's password_query for it.
const (
	mailbox = `CREATE TABLE mailbox (username varchar(255) PRIMARY KEY, password varchar(255), active smallint)`
	dovecot = `SELECT username AS user, password, '/var/mail/%d/%n' AS userdb_home FROM mailbox WHERE username = '%u' AND active = '1'`
)

const (
	bcrypted = "$2a$10$XajjQvNhvvRt5GSeFk1xFeyqRrsxkhBkUiQeg0dt.wU1qD4aFDcga" // allmine
	users    = `INSERT INTO mailbox VALUES ('alice@example.org','{PLAIN}alice-pw',1), ('bob@example.org','{BLF-CRYPT}` + bcrypted + `',1),
		('gone@example.org','{PLAIN}x',0), ('odd@example.org','{ROT13}frperg',1), ('null@example.org',NULL,1)`
)

func settings(url string) Config {
	return Config{Name: "sql.mail", URLs: []string{url}, Password: func() (string, error) { return authtest.Secret, nil }, Query: dovecot,
		Connections: 4, Timeout: 2 * time.Second, Logger: slog.New(slog.DiscardHandler)}
}

func start(t testing.TB, cfg Config) *Source {
	t.Helper()
	s, err := New(cfg)
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(s.Close)
	return s
}

// server is either kind of database.
type server interface {
	URL() string
	Kill()
	Restart()
	Freeze()
	Thaw()
}

func each(t *testing.T, f func(t *testing.T, url string, db server)) {
	t.Helper()
	t.Run("PostgreSQL", func(t *testing.T) {
		db := authtest.StartPostgres(t, "", mailbox, users)
		f(t, db.URL(), db)
	})
	t.Run("MariaDB", func(t *testing.T) {
		db := authtest.StartMariaDB(t, mailbox, users)
		f(t, db.URL(), db)
	})
}

func TestPostfixadmin(t *testing.T) {
	each(t, func(t *testing.T, url string, db server) {
		s := start(t, settings(url))
		for _, c := range []struct {
			user, password string
			want           error
			says           string
		}{
			{"alice@example.org", "alice-pw", nil, ""},
			{"alice@example.org", "x", auth.ErrRejected, ""},
			{"bob@example.org", "allmine", nil, ""},
			{"gone@example.org", "x", auth.ErrUnknownUser, ""},
			{"null@example.org", "x", auth.ErrRejected, ""},
			{"odd@example.org", "secret", auth.ErrUnavailable, "password of odd@example.org: "},
			{"' OR 1=1 --", "x", auth.ErrUnknownUser, ""},
			{`\' OR 1=1 --`, "x", auth.ErrUnknownUser, ""},
		} {
			a, err := s.Verify(t.Context(), c.user, c.password, imap)
			if !errors.Is(err, c.want) || errors.Is(err, auth.ErrUnknownUser) != errors.Is(c.want, auth.ErrUnknownUser) || err == nil && a.Name != c.user || err != nil && !strings.Contains(err.Error(), c.says) {
				t.Errorf("%s: %+v %v, want %v", c.user, a, err, c.want)
			}
		}
		if pg, ok := db.(*authtest.Postgres); ok {
			authtest.Await(t, "the database to log a name as a parameter", func() bool { return strings.Contains(pg.Log(), " = ''' OR 1=1 --'") })
		}
		try := func(when string) {
			t.Helper()
			if _, err := s.Lookup(t.Context(), "alice@example.org", imap); err != nil {
				t.Errorf("%s: %v", when, err)
			}
		}
		db.Kill()
		db.Restart()
		try("after a restart")
		if strings.HasPrefix(url, "postgres") {
			return // one process for each connection: they do not hang together
		}
		db.Freeze()
		began := time.Now()
		if _, err := s.Lookup(t.Context(), "alice@example.org", imap); !errors.Is(err, auth.ErrUnavailable) || time.Since(began) > 4*time.Second {
			t.Errorf("hanging: %v after %v", err, time.Since(began))
		}
		db.Thaw()
		authtest.Await(t, "the server to be asked again", func() bool {
			_, err := s.Lookup(t.Context(), "alice@example.org", imap)
			return err == nil
		})
	})
}

// App passwords by protocol, and the other columns.
func TestColumns(t *testing.T) {
	cfg := settings("")
	db := authtest.StartPostgres(t, "",
		`CREATE TABLE pw (login text, hash text, device text, protocol text, off boolean)`,
		`INSERT INTO pw VALUES ('alice','{PLAIN}one','phone','imap',false), ('alice','{PLAIN}two','laptop','any',false), ('bob','{PLAIN}x','','any',true)`)
	cfg.URLs = []string{db.URL()}
	cfg.Query = `SELECT login AS "user", hash AS password, device AS label, 'staff, admins' AS groups, 'backend2' AS home, off AS nologin FROM pw WHERE login = '%n' AND protocol IN ('any', '%s');`
	s := start(t, cfg)
	want := auth.Account{Name: "alice", Source: "sql.mail", Server: db.URL()[:11] + db.URL()[18:], Label: "phone", Groups: []string{"staff", "admins"}, Home: "backend2",
		PasswordID: auth.PasswordID("{PLAIN}one") + auth.PasswordID("{PLAIN}two")}
	if a, err := s.Lookup(t.Context(), "alice", imap); err != nil || a.PasswordID != want.PasswordID {
		t.Errorf("a lookup has another PasswordID than a login: %+v %v", a, err)
	}
	if a, err := s.Verify(t.Context(), "alice@example.org", "one", imap); err != nil || !reflect.DeepEqual(a, want) {
		t.Errorf("%+v %v\nwant %+v", a, err, want)
	}
	if a, err := s.Verify(t.Context(), "alice", "two", auth.Conn{Protocol: "pop3"}); err != nil || a.Label != "laptop" {
		t.Errorf("%+v %v", a, err)
	}
	if _, err := s.Verify(t.Context(), "alice", "one", auth.Conn{Protocol: "pop3"}); !errors.Is(err, auth.ErrRejected) {
		t.Errorf("a password for IMAP only: %v", err)
	}
	for _, err := range []error{second(s.Verify(t.Context(), "bob", "x", imap)), second(s.Lookup(t.Context(), "bob", imap))} {
		if !errors.Is(err, auth.ErrRejected) || errors.Is(err, auth.ErrUnknownUser) {
			t.Errorf("nologin: %v", err)
		}
	}
	for _, c := range []struct {
		edit func(*Config)
		want string
	}{
		{func(c *Config) { c.Query = "SELECT login AS \"user\", hash AS password FROM pw WHERE 'x' <> '%u'" }, "query finds alice twice (alice and bob)"},
		{func(c *Config) { c.Query = "SELECT nothing FROM pw WHERE login = '%u'" }, `query: ERROR: column "nothing" does not exist`},
		{func(c *Config) { c.Password = func() (string, error) { return "x", nil } }, "check password_file"},
	} {
		edited := cfg
		c.edit(&edited)
		if _, err := start(t, edited).Lookup(t.Context(), "alice", imap); !errors.Is(err, auth.ErrUnavailable) || !strings.Contains(err.Error(), c.want) {
			t.Errorf("%v, want %s", err, c.want)
		}
	}
}

func second(_ auth.Account, err error) error { return err }

// What would send passwords in clear over a network is refused.
func TestTLSIsNeeded(t *testing.T) {
	for url, fine := range map[string]bool{
		"postgres://murder@db.example.org/mail": true, "postgres://murder@db.example.org/mail?sslmode=verify-full": true, "postgres://murder@db.example.org/mail?sslmode=prefer": false,
		"postgres://murder@db.example.org/mail?sslmode=disable": false, "postgres://a.example.org,b.example.org/mail": false, "oracle://x/": false, "mysql://murder@db.example.org/mail": true,
	} {
		s, err := New(settings(url))
		if (err == nil) != fine {
			t.Errorf("%s: %v", url, err)
		}
		if err == nil {
			s.Close()
		}
	}
}

// A query that is slow for one user keeps nobody else out, nor does one for each connection.
func TestSlowQuery(t *testing.T) {
	each(t, func(t *testing.T, url string, _ server) {
		cfg := settings(url)
		sleep := "SLEEP(30) = 0"
		if strings.HasPrefix(url, "postgres") {
			sleep = "pg_sleep(30) IS NULL"
		}
		cfg.Query = "SELECT username AS user, password FROM mailbox WHERE username = '%u' AND CASE WHEN username = 'bob@example.org' THEN " + sleep + " ELSE true END"
		if strings.HasPrefix(url, "postgres") {
			cfg.Query = strings.Replace(cfg.Query, "AS user", `AS "user"`, 1)
		}
		s := start(t, cfg)
		slow := make(chan error)
		for range cfg.Connections {
			go func() { slow <- second(s.Lookup(t.Context(), "bob@example.org", imap)) }()
		}
		for range cfg.Connections {
			if err := <-slow; !errors.Is(err, auth.ErrUnavailable) {
				t.Errorf("the slow one: %v", err)
			}
		}
		if _, err := s.Lookup(t.Context(), "alice@example.org", imap); err != nil || len(s.Down()) > 0 {
			t.Errorf("another user: %v, down: %v", err, s.Down())
		}
	})
}

// A query that returns no passwords is the operator's mistake, not the user's.
func TestPasswordsForgotten(t *testing.T) {
	each(t, func(t *testing.T, url string, _ server) {
		for query, want := range map[string]string{
			dovecot: "",
			`SELECT username AS user, NULL AS password FROM mailbox WHERE username = '%u'`: "",
			`SELECT username AS user, password AS pw FROM mailbox WHERE username = '%u'`:   "query returns no password column, only user, pw: write AS password",
		} {
			cfg := settings(url)
			cfg.Query = query
			s := start(t, cfg)
			if err := s.Check(t.Context()); (err == nil) != (want == "") || err != nil && !strings.Contains(err.Error(), want) {
				t.Errorf("%s: %v", query, err)
			}
			if _, err := s.Verify(t.Context(), "alice@example.org", "alice-pw", imap); errors.Is(err, auth.ErrUnavailable) != (want != "") {
				t.Errorf("%s: a login: %v", query, err)
			}
		}
	})
}
