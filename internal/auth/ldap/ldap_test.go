package ldap

import (
	"crypto/tls"
	"errors"
	"log/slog"
	"net"
	"os"
	"reflect"
	"strings"
	"testing"
	"time"

	"github.com/go-ldap/ldap/v3"

	"murder/internal/auth"
	"murder/internal/auth/authtest"
	"murder/internal/tlsconf"
)

var imap = auth.Conn{Protocol: "imap"}

const filter = "(&(objectClass=inetOrgPerson)(|(uid=%u)(mail=%u)(mailAlternateAddress=%u))(!(employeeType=left)))"

func settings(t testing.TB, s *authtest.Slapd) Config {
	t.Helper()
	cas, err := tlsconf.LoadCAs(s.CA)
	if err != nil {
		t.Fatal(err)
	}
	return Config{
		Name: "ldap.campus", URLs: []string{s.Secure}, TLS: func(string) *tls.Config { return &tls.Config{RootCAs: cas, MinVersion: tls.VersionTLS12} },
		BindDN: authtest.Service, Password: func() (string, error) { return authtest.Secret, nil },
		Base: authtest.People, Filter: filter, NameAttribute: "uid", GroupsAttribute: "memberOf", HomeAttribute: "mailHost",
		Connections: 4, Timeout: 2 * time.Second, Logger: slog.New(slog.DiscardHandler),
	}
}

func open(t testing.TB, cfg Config) *Source {
	t.Helper()
	s, err := New(cfg)
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(s.Close)
	return s
}

func campus(t testing.TB, more ...string) *authtest.Slapd {
	t.Helper()
	return authtest.StartSlapd(t, "", append([]string{
		authtest.Person("alice", "mailAlternateAddress: a.smith@example.org", "mailHost: backend2", "mailService: imap", "mailService: pop3"),
		authtest.Person("bob", "mailService: imap"),
		authtest.Person("gone", "employeeType: left"),
		"dn: cn=staff,ou=groups\nobjectClass: groupOfNames\nmember: uid=alice,ou=people,dc=example,dc=org",
		"dn: cn=unix,ou=groups\nobjectClass: posixGroup\ngidNumber: 7\nmemberUid: alice\nmemberUid: bob",
	}, more...)...)
}

func TestVerify(t *testing.T) {
	slapd := campus(t, authtest.Person("twin", "mailAlternateAddress: both@example.org"), authtest.Person("twin2", "mailAlternateAddress: both@example.org"))
	s := open(t, settings(t, slapd))
	want := auth.Account{Name: "alice", Groups: []string{"staff"}, DirectoryGroups: 1, Home: "backend2", Source: "ldap.campus", Server: slapd.Secure, Entry: "uid=alice," + authtest.People}
	first, _ := s.Lookup(t.Context(), "alice", imap) // the loop reports an error
	want.PasswordID = first.PasswordID
	for _, name := range []string{"alice", "ALICE", "alice@example.org", "a.smith@example.org"} {
		if a, err := s.Verify(t.Context(), name, "alice-pw", imap); err != nil || !reflect.DeepEqual(a, want) {
			t.Errorf("%s: %+v %v", name, a, err)
		}
		if a, err := s.Lookup(t.Context(), name, imap); err != nil || !reflect.DeepEqual(a, want) {
			t.Errorf("looking up %s: %+v %v", name, a, err)
		}
	}
	for _, c := range []struct {
		user, password string
		want           error
		says           string
	}{
		{"alice", "bob-pw", auth.ErrRejected, ""},
		{"nobody", "x", auth.ErrUnknownUser, ""},
		{"gone", "gone-pw", auth.ErrUnknownUser, ""},
		{"a)(uid=bob", "bob-pw", auth.ErrUnknownUser, ""},
		{`a\2a`, "alice-pw", auth.ErrUnknownUser, ""},
		{`a\00`, "alice-pw", auth.ErrUnknownUser, ""},
		{"*", "alice-pw", auth.ErrUnknownUser, ""},
		{"alice", "", auth.ErrUnavailable, "the password is empty"}, // a bind without one is anonymous, and succeeds
		{"both@example.org", "twin-pw", auth.ErrUnavailable, "filter finds both@example.org twice (uid=twin,ou=people,dc=example,dc=org and uid=twin2,"},
	} {
		_, err := s.Verify(t.Context(), c.user, c.password, imap)
		if !errors.Is(err, c.want) || errors.Is(err, auth.ErrUnknownUser) != errors.Is(c.want, auth.ErrUnknownUser) || !strings.Contains(err.Error(), c.says) {
			t.Errorf("%s: %v, want %v", c.user, err, c.want)
		}
	}
	authtest.Await(t, "the directory to log the names escaped", func() bool {
		log := slapd.Log()
		return strings.Contains(log, `(uid=a\29\28uid=bob)`) && strings.Contains(log, `(uid=\2A)`)
	})
}

// A directory without memberOf, and one that allows protocols.
func TestGroupsAndProtocols(t *testing.T) {
	cfg := settings(t, campus(t))
	cfg.GroupsAttribute, cfg.GroupBase, cfg.GroupFilter = "", authtest.Groups, "(|(memberUid=%n)(member=%D))"
	cfg.Filter = "(&(uid=%u)(mailService=%s))"
	s := open(t, cfg)
	if a, err := s.Lookup(t.Context(), "alice", imap); err != nil || !reflect.DeepEqual(a.Groups, []string{"staff", "unix"}) {
		t.Errorf("%+v %v", a, err)
	}
	if _, err := s.Lookup(t.Context(), "bob", auth.Conn{Protocol: "pop3"}); !errors.Is(err, auth.ErrUnknownUser) {
		t.Errorf("bob by POP3: %v", err)
	}
	cfg.Filter = "(&(uid=%u)(!(memberOf=cn=staff,ou=groups,dc=example,dc=org)))"
	s = open(t, cfg)
	if _, err := s.Lookup(t.Context(), "alice", imap); !errors.Is(err, auth.ErrUnknownUser) {
		t.Errorf("alice, whose group is barred: %v", err)
	}
	if _, err := s.Lookup(t.Context(), "bob", imap); err != nil {
		t.Errorf("bob, who is in another: %v", err)
	}
}

func TestPasswordPolicy(t *testing.T) {
	slapd := campus(t,
		"dn: cn=short\nobjectClass: device\nobjectClass: pwdPolicy\npwdAttribute: userPassword\npwdMaxAge: 1",
		authtest.Person("old", "pwdPolicySubentry: cn=short,dc=example,dc=org"))
	s := open(t, settings(t, slapd))
	authtest.Await(t, "the password to expire", func() bool {
		_, err := s.Verify(t.Context(), "old", "old-pw", imap)
		return errors.Is(err, auth.ErrExpired)
	})
	if _, err := s.Verify(t.Context(), "old", "x", imap); !errors.Is(err, auth.ErrRejected) || errors.Is(err, auth.ErrExpired) {
		t.Errorf("expired, and wrong: %v", err)
	}
	// slapd does not always enforce a lock in the instant after it is set, and a successful bind resets the count.
	authtest.Await(t, "the account to be locked", func() bool {
		for range 5 {
			s.Verify(t.Context(), "bob", "x", imap)
		}
		_, err := s.Verify(t.Context(), "bob", "bob-pw", imap)
		return errors.Is(err, auth.ErrRejected)
	})
}

// No password goes to a server that is not secured, or not the one that is meant.
func TestMistakesAreNamed(t *testing.T) {
	slapd := campus(t)
	for _, c := range []struct {
		name string
		edit func(*Config)
		want string
	}{
		{"authority", func(c *Config) { c.TLS = nil }, "127.0.0.1 presents a certificate from an unknown CA: set ca_file"},
		{"authority by STARTTLS", func(c *Config) { c.TLS, c.URLs = nil, []string{slapd.URL} }, "127.0.0.1 presents a certificate from an unknown CA: set ca_file"},
		{"name", func(c *Config) { c.URLs = []string{slapd.Strange} }, "127.0.0.2 presents a certificate for other names"},
		{"service password", func(c *Config) { c.Password = func() (string, error) { return "x", nil } }, authtest.Service + " cannot bind (49): check bind_password_file"},
		{"no password file", func(c *Config) {
			c.Password = func() (string, error) { _, err := os.ReadFile("/nowhere"); return "", err }
		}, "/nowhere"},
		{"base", func(c *Config) { c.Base = "ou=peple," + authtest.Base }, "there is no ou=peple,dc=example,dc=org"},
		{"attribute", func(c *Config) { c.NameAttribute = "employeeNumber" }, "uid=alice,ou=people,dc=example,dc=org has no employeeNumber"},
		{"filter", func(c *Config) { c.Filter = "(uid=%u" }, "filter (uid=alice"},
	} {
		cfg := settings(t, slapd)
		c.edit(&cfg)
		_, err := open(t, cfg).Verify(t.Context(), "alice", "alice-pw", imap)
		if !errors.Is(err, auth.ErrUnavailable) || !strings.Contains(err.Error(), c.want) {
			t.Errorf("%s: %v", c.name, err)
		}
	}
	if strings.Count(slapd.Log(), `BIND dn="uid=alice`) > 2 { // two lines for the one whose entry lacks an attribute
		t.Error("a user's password was sent")
	}
}

// What lets nobody in shows before the first user comes.
func TestCheck(t *testing.T) {
	slapd := campus(t)
	for _, c := range []struct {
		name string
		edit func(*Config)
		want string
	}{
		{"right", func(*Config) {}, ""},
		{"any case", func(c *Config) { c.NameAttribute = "UID" }, ""},
		{"no name", func(c *Config) { c.NameAttribute = "" }, ""},
		{"a bracket in a value", func(c *Config) { c.Filter = `(|(uid=%u)(cn=%u \28staff\29))` }, ""},
		{"a bracket lost", func(c *Config) { c.Filter = "(|(uid=%u(mail=%u))" }, "filter (|(uid=*(mail=*)): it has 3 brackets ( and 2 )"},
		{"no sign", func(c *Config) { c.GroupFilter = "(memberUid)" }, "group_filter (memberUid): "},
		{"group_base", func(c *Config) { c.GroupFilter, c.GroupBase = "(member=%D)", "ou=teams,"+authtest.Base }, "there is no ou=teams,dc=example,dc=org, or cn=murder,dc=example,dc=org may not see it (32): is group_base right?"},
		{"groups", func(c *Config) { c.GroupFilter, c.GroupBase = "(member=%D)", authtest.Groups }, ""},
		{"name", func(c *Config) { c.NameAttribute = "uidd" }, " users has uidd, the attribute that name refers to: for example uid="},
	} {
		cfg := settings(t, slapd)
		c.edit(&cfg)
		if err := open(t, cfg).Check(t.Context()); (err == nil) != (c.want == "") || err != nil && !strings.Contains(err.Error(), c.want) {
			t.Errorf("%s: %v, want %q", c.name, err, c.want)
		}
	}
}

// STARTTLS works too, and a server that ends or is idle for too long costs no login.
func TestConnections(t *testing.T) {
	slapd := authtest.StartSlapd(t, "idletimeout 1", authtest.Person("alice"))
	cfg := settings(t, slapd)
	cfg.URLs = []string{slapd.URL}
	s := open(t, cfg)
	try := func(when string) {
		t.Helper()
		if _, err := s.Verify(t.Context(), "alice", "alice-pw", imap); err != nil {
			t.Errorf("%s: %v", when, err)
		}
	}
	try("at first")
	authtest.Await(t, "the directory to log TLS", func() bool { return strings.Contains(slapd.Log(), "TLS established") })
	closed := strings.Count(slapd.Log(), "closed (idletimeout)")
	authtest.Await(t, "the server to close idle connections", func() bool { return strings.Count(slapd.Log(), "closed (idletimeout)") >= closed+2 })
	try("after idle connections have been closed")
	slapd.Kill()
	slapd.Restart()
	try("after a restart")
}

// A directory may refer to another server: a password must not go there, nor a question.
func TestReferencesAreNotFollowed(t *testing.T) {
	other, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	defer other.Close()
	asked := make(chan struct{}, 9)
	go func() {
		for {
			conn, err := other.Accept()
			if err != nil {
				return
			}
			conn.Close()
			asked <- struct{}{}
		}
	}()
	slapd := campus(t, "dn: ou=abroad,ou=people\nobjectClass: referral\nobjectClass: extensibleObject\nou: abroad\nref: ldap://"+other.Addr().String()+"/ou=abroad,ou=people,dc=example,dc=org")
	s := open(t, settings(t, slapd))
	if _, err := s.Verify(t.Context(), "alice", "alice-pw", imap); err != nil {
		t.Error(err)
	}
	if _, err := s.Verify(t.Context(), "nobody", "x", imap); !errors.Is(err, auth.ErrUnknownUser) {
		t.Error(err)
	}
	slapd.As(func(c *ldap.Conn) error {
		found, err := c.Search(ldap.NewSearchRequest(authtest.People, ldap.ScopeWholeSubtree, 0, 0, 0, false, "(uid=alice)", nil, nil))
		if err == nil && len(found.Referrals) != 1 {
			t.Errorf("the directory refers to %v", found.Referrals)
		}
		return err
	})
	if len(asked) > 0 {
		t.Error("the other server was asked")
	}
}

// A search that was too slow makes the next ones use a new connection; who waits on the old one still gets his answer.
func TestOthersKeepTheirConnection(t *testing.T) {
	s := open(t, settings(t, campus(t)))
	old, _, err := s.pools[0].searcher(t.Context())
	if err != nil {
		t.Fatal(err)
	}
	old.update(func() { old.pending++ }) // somebody waits
	old.retire()
	if fresh, _, err := s.pools[0].searcher(t.Context()); err != nil || fresh == old {
		t.Errorf("the connection that was left is used again: %v", err)
	}
	alice := s.userQuery("(uid=alice)", 2).request(time.Second)
	if found, err := old.search(t.Context(), alice); err != nil || len(found.Entries) != 1 {
		t.Errorf("who waited: %v", err)
	}
	old.update(func() { old.pending-- })
	if _, err := old.search(t.Context(), alice); err == nil {
		t.Error("a connection that nobody needs stays open")
	}
}

// Directories lock accounts after some wrong passwords: that of the service is sent once, however often somebody asks.
func TestRefusedServiceIsNotLockedOut(t *testing.T) {
	slapd := authtest.StartSlapd(t, "", authtest.Person("alice"))
	cfg := settings(t, slapd)
	secret := "wrong"
	cfg.Password = func() (string, error) { return secret, nil }
	s := open(t, cfg)
	for range 5 {
		if _, err := s.Lookup(t.Context(), "alice", imap); !errors.Is(err, auth.ErrUnavailable) {
			t.Fatal(err)
		}
		s.Retry(t.Context())
	}
	if down := s.Down(); len(down) != 1 {
		t.Errorf("%v", down)
	}
	secret = authtest.Secret
	s.Retry(t.Context())
	if _, err := s.Lookup(t.Context(), "alice", imap); err != nil {
		t.Error(err)
	}
	authtest.Await(t, "the log", func() bool { return strings.Contains(slapd.Log(), "err=0") })
	if n := strings.Count(slapd.Log(), "err=49"); n != 1 {
		t.Errorf("the wrong password was sent %d times", n)
	}
}

// A name that a token has brought is never another's who has it without the domain.
func TestForeignDomain(t *testing.T) {
	cfg := settings(t, campus(t))
	cfg.Filter = "(|(uid=%n)(mailAlternateAddress=%u))"
	s := open(t, cfg)
	shown := auth.Conn{Protocol: "imap", Shown: true}
	for _, c := range []struct {
		name string
		conn auth.Conn
		want error
	}{
		{"alice@elsewhere.example", imap, nil}, {"alice@elsewhere.example", shown, auth.ErrUnknownUser},
		{"alice", shown, nil}, {"a.smith@example.org", shown, nil},
	} {
		if _, err := s.Lookup(t.Context(), c.name, c.conn); !errors.Is(err, c.want) {
			t.Errorf("%s, by a token %v: %v, want %v", c.name, c.conn.Shown, err, c.want)
		}
	}
	cfg.Filter = "(&(uid=%n)(mailAlternateAddress=a.smith@%d))"
	if _, err := open(t, cfg).Lookup(t.Context(), "alice@example.org", shown); err != nil {
		t.Errorf("where the domain is asked for: %v", err)
	}
}
