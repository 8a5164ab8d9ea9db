package oidc

import (
	"errors"
	"strings"
	"testing"
	"time"

	"murder/internal/auth"
	"murder/internal/auth/authtest"
)

// age moves what is known of the first issuer's keys into the past.
func age(s *Issuers, d time.Duration) {
	k := &s.list[0].keys
	k.mu.Lock()
	defer k.mu.Unlock()
	k.tried, k.fetched = k.tried.Add(-d), k.fetched.Add(-d)
}

func verify(t *testing.T, s *Issuers, when, token string, want error) {
	t.Helper()
	if _, err := s.Verify(t.Context(), token); !errors.Is(err, want) {
		t.Errorf("%s: %v, want %v", when, err, want)
	}
}

func TestWithdrawnKey(t *testing.T) {
	for when, pass := range map[string]func(*Issuers){"after a reload": (*Issuers).Expire, "after a while": func(s *Issuers) { age(s, keysFor) }} {
		i := authtest.StartIssuer(t)
		s, token := issuers(t, i, nil), i.Token("one", i.Claims("alice", nil))
		verify(t, s, "at first", token, nil)
		i.NewKey("two")
		i.Withdraw("one")
		pass(s)
		verify(t, s, when, token, auth.ErrRejected)
		verify(t, s, when+", again", token, auth.ErrRejected)
	}
}

func TestKeyReplacedUnderItsID(t *testing.T) {
	i := authtest.StartIssuer(t)
	s, old := issuers(t, i, nil), i.Token("one", i.Claims("alice", nil))
	verify(t, s, "at first", old, nil)
	i.NewKey("one")
	age(s, fetchEvery)
	verify(t, s, "the new key", i.Token("one", i.Claims("alice", nil)), nil)
	for range 20 {
		verify(t, s, "the old key", old, auth.ErrRejected)
	}
	if n := i.Asked("/keys"); n != 2 {
		t.Errorf("keys fetched %d times, want 2", n)
	}
}

func TestKeysInOutage(t *testing.T) {
	i := authtest.StartIssuer(t)
	s, token := issuers(t, i, nil), i.Token("one", i.Claims("alice", nil))
	verify(t, s, "at first", token, nil)
	i.Down(true)
	age(s, keysFor)
	verify(t, s, "stale keys", token, nil)
	age(s, keysInOutage)
	verify(t, s, "after a day", token, auth.ErrUnavailable)
}

func TestUnreadableKeysAreSkipped(t *testing.T) {
	i := authtest.StartIssuer(t)
	i.Publish(`{"kty":"OKP","crv":"Ed448","kid":"a","x":"AAAA"}`, `{"kty":"EC","crv":"secp256k1","kid":"b","x":"AAAA","y":"AAAA"}`, `{"kty":"AKP","kid":"c"}`, `7`)
	verify(t, issuers(t, i, nil), "among other keys", i.Token("one", i.Claims("alice", nil)), nil)
}

func TestOnlyAccessTokens(t *testing.T) {
	i := authtest.StartIssuer(t)
	strict, lenient := issuers(t, i, nil), issuers(t, i, func(c *Config) { c.AllowIDTokens = true })
	for name, c := range map[string]struct {
		more claims
		kind string
	}{
		"Keycloak, access":  {claims{"typ": "Bearer", "nonce": "n"}, accessToken},
		"Keycloak, ID":      {claims{"typ": "ID"}, idToken},
		"Keycloak, refresh": {claims{"typ": "Refresh", "scope": "openid"}, "refresh"},
		"Entra, access":     {claims{"tid": "t", "azp": "c", "scp": "IMAP"}, accessToken},
		"Entra, ID":         {claims{"tid": "t"}, idToken},
		"Cognito, ID":       {claims{"token_use": "id"}, idToken},
		"with at_hash":      {claims{"at_hash": "h", "scope": "openid"}, idToken},
		"with nonce":        {claims{"nonce": "n"}, idToken},
		"logout":            {claims{"events": claims{}}, "logout"},
		"introspected":      {claims{"token_type": "refresh_token"}, "refresh"},
	} {
		token := i.Token("one", i.Claims("alice", c.more))
		_, err := strict.Verify(t.Context(), token)
		if (err == nil) != (c.kind == accessToken) || c.kind == idToken && !strings.Contains(err.Error(), "allow_id_tokens") {
			t.Errorf("%s: %v", name, err)
		}
		if _, err := lenient.Verify(t.Context(), token); (err == nil) != (c.kind == accessToken || c.kind == idToken) {
			t.Errorf("%s, with allow_id_tokens: %v", name, err)
		}
	}
	for header, want := range map[string]string{"at+jwt": accessToken, "application/at+JWT": accessToken, "id_token+jwt": idToken, "logout+jwt": "logout", "JWT": idToken} {
		if got := kindOf(header, claims{"nonce": "n"}); got != want {
			t.Errorf("type %s: %s, want %s", header, got, want)
		}
	}
}
