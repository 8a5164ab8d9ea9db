package oidc

import (
	"bytes"
	"encoding/base64"
	"errors"
	"fmt"
	"log/slog"
	"net/netip"
	"strings"
	"testing"
	"time"

	"github.com/emersion/go-sasl"
	"github.com/go-jose/go-jose/v4"

	"murder/internal/auth"
	"murder/internal/auth/authtest"
)

func issuers(t testing.TB, i *authtest.Issuer, edit func(*Config)) *Issuers {
	t.Helper()
	cfg := Config{Name: "oidc.campus", Issuer: i.URL, Audience: []string{"imap"}, ClientID: "murder",
		ClientSecret: func() (string, error) { return authtest.Secret, nil }, Logger: slog.New(slog.DiscardHandler)}
	if edit != nil {
		edit(&cfg)
	}
	return New(cfg)
}

func TestTokens(t *testing.T) {
	i := authtest.StartIssuer(t)
	s := issuers(t, i, nil)
	good := i.Claims("alice", nil)
	unsigned := base64.RawURLEncoding.EncodeToString([]byte(`{"alg":"none"}`)) + "." + base64.RawURLEncoding.EncodeToString([]byte(`{"iss":"`+i.URL+`"}`)) + "."
	if p, err := s.Verify(t.Context(), i.Token("one", good)); err != nil || p.Name != "alice" || p.Others[0] != "alice@example.org" || p.Source != "oidc.campus" {
		t.Errorf("%+v %v", p, err)
	}
	for _, c := range []struct {
		name, token, want string
	}{
		{"expired", i.Token("one", i.Claims("alice", map[string]any{"exp": time.Now().Add(-time.Hour).Unix()})), "token expired 1h0m"},
		{"no end", i.Token("one", i.Claims("alice", map[string]any{"exp": nil})), "has no expiry time"},
		{"not yet", i.Token("one", i.Claims("alice", map[string]any{"nbf": time.Now().Add(10 * time.Minute).Unix()})), "not valid yet"},
		{"for others", i.Token("one", i.Claims("alice", map[string]any{"aud": "account"})), "token is for [account], not for [imap]: add an audience mapper"},
		{"another issuer", i.Token("one", i.Claims("alice", map[string]any{"iss": "https://sts.windows.net/x/"})), "set requestedAccessTokenVersion to 2"},
		{"no name", i.Token("one", i.Claims("alice", map[string]any{"preferred_username": nil})), "has no preferred_username"},
		{"no algorithm", unsigned, "not signed with a public-key algorithm"},
		{"public key as secret", authtest.Sign(t, jose.SigningKey{Algorithm: jose.HS256, Key: bytes.Repeat([]byte("k"), 32)}, "one", good), "not signed with a public-key algorithm"},
		{"nonsense", "x", "not signed with a public-key"},
		{"changed", strings.Replace(i.Token("one", good), ".", ".e30", 1), ""},
	} {
		if p, err := s.Verify(t.Context(), c.token); !errors.Is(err, auth.ErrRejected) || !strings.Contains(err.Error(), c.want) {
			t.Errorf("%s: %+v %v", c.name, p, err)
		}
	}
	byMail := issuers(t, i, func(c *Config) { c.NameClaim = "email" })
	if _, err := byMail.Verify(t.Context(), i.Token("one", i.Claims("alice", map[string]any{"email_verified": false}))); !errors.Is(err, auth.ErrRejected) {
		t.Errorf("an address that is not verified: %v", err)
	}
	if p, err := issuers(t, i, nil).Verify(t.Context(), i.Token("one", i.Claims("alice", map[string]any{"email_verified": false}))); err != nil || p.Others != nil {
		t.Errorf("%+v %v", p, err)
	}
}

// Made-up tokens do not make us ask the issuer each time, and its keys serve while it is down.
func TestKeys(t *testing.T) {
	i := authtest.StartIssuer(t)
	s := issuers(t, i, nil)
	i.Down(true)
	if _, err := s.Verify(t.Context(), i.Token("one", i.Claims("alice", nil))); !errors.Is(err, auth.ErrUnavailable) {
		t.Errorf("an issuer that has never answered: %v", err)
	}
	i.Down(false)
	s = issuers(t, i, nil)
	made := func(n int) string {
		key, _ := i.Token("one", i.Claims("alice", nil)), n
		parts := strings.Split(key, ".")
		parts[0] = base64.RawURLEncoding.EncodeToString([]byte(fmt.Sprintf(`{"alg":"ES256","kid":"made up %d"}`, n)))
		return strings.Join(parts, ".")
	}
	for n := range 1000 {
		if _, err := s.Verify(t.Context(), made(n)); err == nil {
			t.Fatal("a made-up token is taken")
		}
	}
	if n := i.Asked("/keys"); n > 2 {
		t.Errorf("keys asked for %d times", n)
	}
	i.NewKey("two")
	fresh := i.Token("two", i.Claims("alice", nil))
	if _, err := s.Verify(t.Context(), fresh); !errors.Is(err, auth.ErrUnavailable) {
		t.Errorf("a new key, a moment later: %v", err)
	}
	k := &s.list[0].keys
	k.mu.Lock()
	k.tried = k.tried.Add(-fetchEvery)
	k.mu.Unlock()
	if _, err := s.Verify(t.Context(), fresh); err != nil {
		t.Errorf("a new key, ten seconds later: %v", err)
	}
	i.Down(true)
	if _, err := s.Verify(t.Context(), fresh); err != nil {
		t.Errorf("a known key while the issuer is down: %v", err)
	}

	k.expire()
	if _, err := s.Verify(t.Context(), fresh); err != nil || len(s.Down()) != 1 || s.Unavailable() {
		t.Errorf("cached keys after a failed fetch: %v, down: %v, unavailable: %v", err, s.Down(), s.Unavailable())
	}
	k.mu.Lock()
	k.fetched = k.fetched.Add(-keysInOutage)
	k.mu.Unlock()
	if !s.Unavailable() {
		t.Error("available with expired keys")
	}
}

func TestAskedIssuers(t *testing.T) {
	i := authtest.StartIssuer(t)
	asked := issuers(t, i, func(c *Config) { c.Check = CheckIntrospection })
	info := issuers(t, i, func(c *Config) { c.Check, c.URL, c.NameClaim = CheckTokeninfo, i.URL+"/tokeninfo", "email" })
	i.Know("opaque", i.Claims("alice", map[string]any{"email_verified": "true", "exp": fmt.Sprint(time.Now().Add(time.Hour).Unix())}))
	for name, s := range map[string]*Issuers{"alice": asked, "alice@example.org": info} {
		if p, err := s.Verify(t.Context(), "opaque"); err != nil || p.Name != name {
			t.Errorf("%s: %+v %v", name, p, err)
		}
		if _, err := s.Verify(t.Context(), "unknown"); !errors.Is(err, auth.ErrRejected) {
			t.Errorf("%s: an unknown token: %v", name, err)
		}
	}
	stranger := issuers(t, i, func(c *Config) { c.Check, c.ClientID = CheckIntrospection, "x" })
	if _, err := stranger.Verify(t.Context(), "opaque"); !errors.Is(err, auth.ErrUnavailable) || !strings.Contains(err.Error(), "client_secret_file") {
		t.Error(err)
	}
	i.Know("opaque", nil)
	if _, err := asked.Verify(t.Context(), "opaque"); err != nil {
		t.Errorf("withdrawn, within a minute: %v", err)
	}
	told := &asked.list[0].told
	told.mu.Lock()
	for sum, answer := range told.known {
		answer.until = answer.until.Add(-toldFor)
		told.known[sum] = answer
	}
	told.mu.Unlock()
	if _, err := asked.Verify(t.Context(), "opaque"); !errors.Is(err, auth.ErrRejected) {
		t.Errorf("withdrawn, a minute later: %v", err)
	}
	i.Down(true)
	if _, err := asked.Verify(t.Context(), "another"); !errors.Is(err, auth.ErrUnavailable) || !asked.Unavailable() {
		t.Errorf("an issuer that is down: %v", err)
	}
}

// An issuer that is slow once answers the next token; one that is slow for everybody is left out.
func TestSlowIssuer(t *testing.T) {
	t.Parallel()
	i := authtest.StartIssuer(t)
	s := issuers(t, i, func(c *Config) { c.Check, c.URL = CheckTokeninfo, i.URL+"/tokeninfo" })
	i.Know("opaque", i.Claims("alice", nil))
	i.Dwell("/tokeninfo")
	if _, err := s.Verify(t.Context(), "opaque"); !errors.Is(err, auth.ErrUnavailable) {
		t.Errorf("while it is slow: %v", err)
	}
	i.Dwell("")
	if _, err := s.Verify(t.Context(), "opaque"); err != nil {
		t.Errorf("after that: %v", err)
	}
	i.Slow(time.Minute)
	web := s.list[0].web
	web.client.Timeout = 100 * time.Millisecond
	if _, err := s.Verify(t.Context(), "another"); !errors.Is(err, auth.ErrUnavailable) || len(web.servers.Down()) != 1 {
		t.Errorf("slow for everybody: %v, known: %v", err, web.servers.Down())
	}
}

// Whatever a client says to our error message, it has been refused, and the log says why.
func TestMechanisms(t *testing.T) {
	i := authtest.StartIssuer(t)
	users, err := auth.NewUsers(auth.User{Account: auth.Account{Name: "alice"}, Password: "{PLAIN}x"}, auth.User{Account: auth.Account{Name: "bob"}, Password: "{PLAIN}x"})
	if err != nil {
		t.Fatal(err)
	}
	var log bytes.Buffer
	m := auth.NewMechanisms(auth.Config{Source: users, Further: Mechanisms(issuers(t, i, nil), auth.Conn.Private), Pause: -1, Logger: slog.New(slog.NewTextHandler(&log, nil))})
	local := auth.Conn{Protocol: "imap", Peer: netip.MustParseAddrPort("127.0.0.1:1")}
	good, old := i.Token("one", i.Claims("alice", nil)), i.Token("one", i.Claims("alice", map[string]any{"exp": 1}))
	for mech, first := range map[string]func(user, token string) string{
		auth.OAuthBearer: func(user, token string) string {
			_, ir, err := sasl.NewOAuthBearerClient(&sasl.OAuthBearerOptions{Username: user, Token: token, Host: "mail.example.org", Port: 143}).Start()
			if err != nil {
				t.Fatal(err)
			}
			return string(ir)
		},
		auth.XOAuth2: func(user, token string) string { return "user=" + user + "\x01auth=Bearer " + token + "\x01\x01" },
	} {
		begin := func(responses ...[]byte) (*auth.Exchange, []byte, error) {
			t.Helper()
			x, err := m.Start(t.Context(), mech, local)
			if err != nil {
				t.Fatal(err)
			}
			var challenge []byte
			for _, r := range responses {
				if challenge, _, err = x.Next(r); err != nil {
					break
				}
			}
			return x, challenge, err
		}
		for _, user := range []string{"alice", "Alice@example.org", "alice@example.org"} {
			if x, _, err := begin(nil, []byte(first(user, good))); (err == nil) != (user != "Alice@example.org") || err == nil && x.Result().Name != "alice" {
				t.Errorf("%s as %s: %+v %v", mech, user, x.Result(), err)
			}
		}
		if _, _, err := begin([]byte(first("bob", good))); !errors.Is(err, auth.ErrNotAuthorized) {
			t.Errorf("%s: bob by alice's token: %v", mech, err)
		}
		for _, answer := range []string{"\x01", "", first("alice", old)} {
			x, challenge, err := begin([]byte(first("alice", old)))
			if err != nil || !strings.Contains(string(challenge), `"status":"invalid_token"`) {
				t.Errorf("%s: %s %v", mech, challenge, err)
			}
			if _, _, err := x.Next([]byte(answer)); !errors.Is(err, auth.ErrRejected) {
				t.Errorf("%s, after %q: %v", mech, answer, err)
			}
		}
		x, _, _ := begin([]byte(first("alice", old)))
		if err := x.Stop(); !errors.Is(err, auth.ErrRejected) {
			t.Errorf("%s, cancelled: %v", mech, err)
		}
		for _, nonsense := range []string{"", "n,,", "p=x,,\x01auth=Bearer x\x01\x01", "user=a\x01auth=Basic x\x01\x01"} {
			if _, _, err := begin([]byte(nonsense)); !errors.Is(err, auth.ErrMalformed) && !errors.Is(err, auth.ErrRejected) && err != nil {
				t.Errorf("%s of %q: %v", mech, nonsense, err)
			}
		}
	}
	if text := log.String(); !strings.Contains(text, "token expired") || !strings.Contains(text, "source=oidc.campus") || strings.Contains(text, good) {
		t.Errorf("log: %s", text)
	}
}
