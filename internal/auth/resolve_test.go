package auth

import (
	"context"
	"crypto/x509"
	"errors"
	"log/slog"
	"net/netip"
	"strings"
	"testing"
	"time"

	"github.com/emersion/go-sasl"

	"murder/internal/limit"
)

// people is a directory that finds accounts by any of their names. Every password is "pw".
type people map[string]Account

func (p people) Lookup(_ context.Context, user string, c Conn) (Account, error) {
	if !c.Shown { // like a filter with %n
		if _, whole := p[user]; !whole {
			user, _, _ = strings.Cut(user, "@")
		}
	}
	a, ok := p[user]
	if !ok {
		return Account{}, ErrUnknownUser
	}
	a.Server = "ldaps://test"
	return a, nil
}

func (p people) Verify(ctx context.Context, user, password string, c Conn) (Account, error) {
	a, err := p.Lookup(ctx, user, c)
	if err == nil && password != "pw" {
		return Account{}, ErrRejected
	}
	return a, err
}

// bearerOf is a mechanism whose client simply says whom its token names.
func bearerOf(p Proof) map[string]Mechanism {
	return map[string]Mechanism{XOAuth2: {Usable: Conn.Private, Start: func(_ context.Context, _ Conn, proven Proven) sasl.Server {
		return sasl.NewExternalServer(func(name string) error {
			p.Name, p.Source = name, "oidc.test"
			return proven("", p, nil)
		})
	}}}
}

// oneStep runs a mechanism that has a single response.
func oneStep(t *testing.T, m *Mechanisms, mech, response string, c Conn) (Account, error) {
	t.Helper()
	x, err := m.Start(t.Context(), mech, c)
	if err == nil {
		_, _, err = x.Next([]byte(response))
	}
	if err != nil {
		return Account{}, err
	}
	return x.Result().Account, nil
}

func TestAliasCannotBypassAnEarlierSource(t *testing.T) {
	cfg := Config{Rights: Rights{Admins: []string{"boss"}}, Source: Chain(
		Named{Name: "file", Source: users(t, "boss:{PLAIN}b", "cyrus:{PLAIN}c:@admin", "web:{PLAIN}w:@proxy", "left:!*", "both:{PLAIN}x")},
		Named{Name: "ldap.x", Source: people{"boss": {Name: "boss"}, "cyrus": {Name: "Cyrus"}, "web": {Name: "web"}, "left": {Name: "left"}, "both": {Name: "both"}}}),
		Canonical: lower}
	if a, err := mechanisms(t, cfg).Password(t.Context(), "both@example.org", "pw", local); !errors.Is(err, ErrRejected) || !strings.Contains(err.Error(), "allow_shared_names") {
		t.Errorf("the namesake of a user in the file: %+v %v", a, err)
	}
	cfg.SharedNames = true
	m := mechanisms(t, cfg)
	for user, want := range map[string]error{"boss": ErrRejected, "cyrus": ErrRejected, "web": ErrRejected, "left": ErrRejected, "both": nil} {
		if a, err := m.Password(t.Context(), user+"@example.org", "pw", local); !errors.Is(err, want) {
			t.Errorf("%s: %+v %v, want %v", user, a, err, want)
		}
	}
}

func TestTokenRules(t *testing.T) {
	source := Chain(Named{Name: "file", Source: users(t, "cyrus:{PLAIN}c:@admin", "web:{PLAIN}w:@proxy", "karl:*", "left:!*")},
		Named{Name: "ldap.x", Source: people{"dean": {Name: "dean", Groups: []string{"admins"}}, "helpdesk": {Name: "helpdesk", Proxy: true}}})
	strict, open := Proof{Unprivileged: true}, Proof{Unprivileged: true, AcceptUnknown: true}
	domains := Proof{Unprivileged: true, AcceptUnknown: true, UnknownDomains: []string{"Example.ORG"}}
	for _, c := range []struct {
		name  string
		rules Proof
		in    bool
	}{
		{"karl", strict, true}, {"Karl@example.net", strict, true}, {"\u212aarl", strict, false}, {" karl", strict, false},
		{"cyrus", strict, false}, {"dean", strict, false}, {"web", strict, false}, {"helpdesk", strict, true},
		{"cyrus", Proof{}, true}, {"web", Proof{}, true},
		{"old@other.org", strict, false}, {"old@other.org", open, true}, {"new@example.org", open, false}, {"left", open, false},
		{"new@example.org", domains, true}, {"old@other.org", domains, false}, {"new", domains, false}, {"root@example.org", domains, false},
		{"new", Proof{AcceptUnknown: true, UnknownDomains: []string{"*"}}, true},
		{"karl", Proof{Unprivileged: true, Groups: []string{"admins"}}, true},
	} {
		m := mechanisms(t, Config{Source: source, Canonical: lower, Further: bearerOf(c.rules), Rights: Rights{Admins: []string{"group:admins", "root@example.org"}},
			HasMailbox: func(user string) bool { return user == "old@other.org" || user == "left" }})
		a, err := oneStep(t, m, XOAuth2, c.name, local)
		if (err == nil) != c.in || err != nil && !errors.Is(err, ErrRejected) || a.Admin && c.rules.Unprivileged {
			t.Errorf("%+q with %+v: %+v %v", c.name, c.rules, a, err)
		}
		c.rules.Name, c.rules.Source = c.name, "oidc.test"
		if trial := m.TryProof(t.Context(), c.rules, local); (trial.Err == nil) != c.in {
			t.Errorf("%+q: user test disagrees with the login: %v", c.name, trial.Err)
		}
	}
}

func TestCertificateKeepsItsDomain(t *testing.T) {
	m := mechanisms(t, Config{Source: Chain(Named{Name: "ldap.x", Source: people{"alice": {Name: "alice"}, "alice@example.org": {Name: "alice"}}})})
	for address, want := range map[string]error{"alice@example.org": nil, "alice@other.org": ErrRejected} {
		c := withCertificate("")
		c.TLS.VerifiedChains[0][0] = &x509.Certificate{EmailAddresses: []string{address}}
		if a, err := oneStep(t, m, External, "", c); !errors.Is(err, want) {
			t.Errorf("%s: %+v %v", address, a, err)
		}
	}
}

func TestDomainAdmins(t *testing.T) {
	source := people{"boss@a.example": {Name: "boss@a.example", Admin: true}, "cyrus": {Name: "cyrus", Admin: true}, "web@a.example": {Name: "web@a.example", Proxy: true},
		"u1@a.example": {Name: "u1@a.example"}, "u1@b.example": {Name: "u1@b.example"}, "alias@a.example": {Name: "u1@b.example"},
		"gone@a.example": {Name: "gone@b.example", State: Disabled}, "u2": {Name: "u2"}}
	for _, c := range []struct {
		login  string
		within bool
	}{
		{"u1@a.example*boss@a.example", true}, {"new@a.example*boss@a.example", true}, {"u1@b.example*cyrus", true}, {"u1@b.example*web@a.example", true},
		{"u1@b.example*boss@a.example", false}, {"new@b.example*boss@a.example", false}, {"alias@a.example*boss@a.example", false},
		{"gone@a.example*boss@a.example", false}, {"u2*boss@a.example", false}, {"cyrus*boss@a.example", false},
	} {
		for _, limited := range []bool{false, true} {
			m := mechanisms(t, Config{Source: source, Separator: "*", Rights: Rights{DomainAdmins: limited}})
			_, err := m.Password(t.Context(), c.login, "pw", local)
			if in := c.within || !limited; (err == nil) != in || !in && !errors.Is(err, ErrNotAuthorized) {
				t.Errorf("%s, limited %v: %v", c.login, limited, err)
			}
		}
	}
}

func TestAllowNets(t *testing.T) {
	m := mechanisms(t, Config{AllowPlaintext: true, Further: bearerOf(Proof{}), Source: users(t, "alice:{PLAIN}pw:1:1::::allow_nets=local,192.0.2.0/28,2001:db8::1")})
	for peer, want := range map[string]error{"192.0.2.1:1": nil, "[::ffff:192.0.2.1]:1": nil, "[2001:db8::1]:1": nil, "192.0.2.16:1": ErrRejected, "127.0.0.1:1": ErrRejected} {
		c := inTLS
		c.Peer = netip.MustParseAddrPort(peer)
		_, byPassword := m.Password(t.Context(), "alice", "pw", c)
		_, byToken := oneStep(t, m, XOAuth2, "alice", c)
		if !errors.Is(byPassword, want) || !errors.Is(byToken, want) {
			t.Errorf("from %s: %v, %v", peer, byPassword, byToken)
		}
	}
}

func TestWebmailHosts(t *testing.T) {
	var log strings.Builder
	m := mechanisms(t, Config{Webmail: []netip.Prefix{netip.MustParsePrefix("192.0.2.1/32")}, Failures: limit.NewFailures(3, time.Hour, 100),
		Logger: slog.New(slog.NewTextHandler(&log, nil))})
	from := func(peer, origin string) Conn {
		c := inTLS
		c.Peer = netip.MustParseAddrPort(peer)
		c.Origin, _ = netip.ParseAddrPort(origin)
		return c
	}
	for _, c := range []struct {
		name          string
		guesser, user Conn
		want          error
	}{
		{"another browser", from("192.0.2.1:1", "198.51.100.1:0"), from("192.0.2.1:1", "198.51.100.2:0"), nil},
		{"the same browser", from("192.0.2.1:1", "198.51.100.3:0"), from("192.0.2.1:1", "198.51.100.3:0"), ErrTooManyFailures},
		{"no origin", from("192.0.2.1:1", ""), from("192.0.2.1:1", ""), nil},
		{"an untrusted host", from("192.0.2.2:1", "198.51.100.4:0"), from("192.0.2.2:1", "198.51.100.5:0"), ErrTooManyFailures},
	} {
		for _, guess := range strings.Fields("a b c d") {
			m.Password(t.Context(), "alice", guess, c.guesser)
		}
		if _, err := m.Password(t.Context(), "alice", "secret", c.user); !errors.Is(err, c.want) {
			t.Errorf("%s: %v, want %v", c.name, err, c.want)
		}
	}
	if text := log.String(); !strings.Contains(text, "peer=198.51.100.1:0") || !strings.Contains(text, "via=192.0.2.1:1") || strings.Contains(text, "198.51.100.4") {
		t.Errorf("log: %s", text)
	}
	if m.PlaintextAllowed(Conn{Peer: remote.Peer, Origin: local.Peer}) {
		t.Error("an origin on loopback counts as a private connection")
	}
}

// SCRAM is offered with the users file only. Its states apply there as well.
func TestScramHeedsState(t *testing.T) {
	m := mechanisms(t, Config{Source: users(t, "active:{PLAIN}pw:19000:0:99999:7::99999:", "expired:{PLAIN}pw:19000:0:99999:7::1:", "disabled:{PLAIN}pw:1:1::::nologin", "locked:!*")})
	for _, state := range []State{Active, Disabled, Expired, Locked} {
		client, err := NewScramClient(ScramSHA256, state.String(), "pw", "")
		if err != nil {
			t.Fatal(err)
		}
		x, err := m.Start(t.Context(), ScramSHA256, local)
		if err != nil {
			t.Fatal(err)
		}
		_, message, err := client.Start()
		for done := false; err == nil && !done; {
			if message, done, err = x.Next(message); err == nil && !done {
				message, err = client.Next(message)
			}
		}
		if StateOf(err) != state || (err == nil) != (state == Active) {
			t.Errorf("%v: %v", state, err)
		}
	}
}

// The backends treat a session in the name of the cluster's own identity as an administrator's.
func TestBackendIdentityIsNoUser(t *testing.T) {
	source := Chain(Named{Name: "file", Source: users(t, "cyrus:{PLAIN}pw:@admin", "web:{PLAIN}pw:@proxy", "local:{PLAIN}pw")},
		Named{Name: "ldap.x", Source: people{"murder": {Name: "murder"}, "alice": {Name: "alice"}}})
	m := mechanisms(t, Config{Source: source, Separator: "*", Rights: Rights{BackendIdentities: []string{"murder", "local", "unlisted", "web"}},
		Further: bearerOf(Proof{AcceptUnknown: true, UnknownDomains: []string{"*"}})})
	for login, want := range map[string]error{
		"murder": ErrNotAuthorized, "murder@example.org": ErrNotAuthorized, "murder*web": ErrNotAuthorized, "unlisted*web": ErrNotAuthorized,
		"murder*cyrus": nil, "local": nil, "web": nil, "alice*web": nil,
	} {
		if _, err := m.Password(t.Context(), login, "pw", local); !errors.Is(err, want) {
			t.Errorf("%s: %v, want %v", login, err, want)
		}
	}
	for _, name := range []string{"murder", "local", "unlisted"} {
		if _, err := oneStep(t, m, XOAuth2, name, local); !errors.Is(err, ErrNotAuthorized) {
			t.Errorf("token for %s: %v", name, err)
		}
	}
	delivery := local
	delivery.Protocol = "lmtp"
	if _, err := m.Password(t.Context(), "murder", "pw", delivery); err != nil {
		t.Errorf("LMTP: %v", err)
	}
}

// The app password of a user who has left must not open the mailbox of a namesake in another domain.
func TestAppPasswordKeepsItsDomain(t *testing.T) {
	m := mechanisms(t, Config{Source: Chain(
		Named{Name: "apps", Apps: true, Source: users(t, "alice@example.org:{PLAIN}app", "alice@other.org:{PLAIN}app")},
		Named{Name: "ldap.x", Source: people{"alice": {Name: "alice"}, "alice@example.org": {Name: "alice"}}})})
	for user, want := range map[string]error{"alice@example.org": nil, "alice@other.org": ErrRejected} {
		if a, err := m.Password(t.Context(), user, "app", local); !errors.Is(err, want) {
			t.Errorf("%s: %+v %v, want %v", user, a, err, want)
		}
	}
}
