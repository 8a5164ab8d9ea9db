package authtest

import (
	"crypto"
	"crypto/ecdsa"
	"crypto/elliptic"
	"crypto/rand"
	"crypto/rsa"
	"crypto/x509"
	"encoding/json"
	"maps"
	"math/big"
	"net/http"
	"net/http/httptest"
	"net/url"
	"sync"
	"testing"
	"time"

	"github.com/go-jose/go-jose/v4"
	"github.com/go-jose/go-jose/v4/jwt"
)

// Issuer is a small OpenID issuer: it publishes its keys, and says what it knows of a token.
type Issuer struct {
	URL string

	t      testing.TB
	mu     sync.Mutex
	down   bool
	slow   time.Duration
	dwells string         // a path that is slow
	asked  map[string]int // by path
	keys   map[string]crypto.Signer
	extra  []json.RawMessage         // published as they are
	tokens map[string]map[string]any // that introspection and tokeninfo know
}

// StartIssuer starts an issuer with the key "one".
func StartIssuer(t testing.TB) *Issuer {
	t.Helper()
	i := &Issuer{t: t, asked: map[string]int{}, keys: map[string]crypto.Signer{}, tokens: map[string]map[string]any{}}
	srv := httptest.NewServer(i)
	t.Cleanup(srv.Close)
	i.URL = srv.URL
	i.NewKey("one")
	return i
}

// NewKey makes a key and publishes it.
func (i *Issuer) NewKey(id string) {
	i.t.Helper()
	key, err := ecdsa.GenerateKey(elliptic.P256(), rand.Reader)
	if err != nil {
		i.t.Fatal(err)
	}
	i.mu.Lock()
	defer i.mu.Unlock()
	i.keys[id] = key
}

// NewMicrosoftKey makes a key and publishes it as Entra ID does: RSA, with a certificate, without its algorithm.
func (i *Issuer) NewMicrosoftKey(id string) {
	i.t.Helper()
	key, err := rsa.GenerateKey(rand.Reader, 2048)
	if err != nil {
		i.t.Fatal(err)
	}
	i.mu.Lock()
	defer i.mu.Unlock()
	i.keys[id] = key
}

// Withdraw stops publishing a key.
func (i *Issuer) Withdraw(id string) {
	i.mu.Lock()
	defer i.mu.Unlock()
	delete(i.keys, id)
}

// Publish puts JSON texts before the issuer's own keys.
func (i *Issuer) Publish(keys ...string) {
	i.mu.Lock()
	defer i.mu.Unlock()
	for _, key := range keys {
		i.extra = append(i.extra, json.RawMessage(key))
	}
}

// published is what the issuer says of a key.
func published(id string, key crypto.Signer) (jose.JSONWebKey, error) {
	if _, ok := key.(*rsa.PrivateKey); !ok {
		return jose.JSONWebKey{Key: key.Public(), KeyID: id, Algorithm: "ES256", Use: "sig"}, nil
	}
	template := &x509.Certificate{SerialNumber: big.NewInt(1), NotBefore: time.Now(), NotAfter: time.Now().Add(time.Hour)}
	der, err := x509.CreateCertificate(rand.Reader, template, template, key.Public(), key)
	if err != nil {
		return jose.JSONWebKey{}, err
	}
	cert, err := x509.ParseCertificate(der)
	return jose.JSONWebKey{Key: key.Public(), KeyID: id, Use: "sig", Certificates: []*x509.Certificate{cert}}, err
}

// Slow makes the issuer think for so long before each answer.
func (i *Issuer) Slow(d time.Duration) {
	i.mu.Lock()
	defer i.mu.Unlock()
	i.slow = d
}

// Dwell makes the issuer take its time over one path, "" for none.
func (i *Issuer) Dwell(path string) {
	i.mu.Lock()
	defer i.mu.Unlock()
	i.dwells = path
}

// Down makes the issuer answer every question with an error, or ends that.
func (i *Issuer) Down(down bool) {
	i.mu.Lock()
	defer i.mu.Unlock()
	i.down = down
}

// Asked returns how often a path was asked for.
func (i *Issuer) Asked(path string) int {
	i.mu.Lock()
	defer i.mu.Unlock()
	return i.asked[path]
}

// Claims are those of a good token for the audience "imap"; more replace some, and nil removes one.
func (i *Issuer) Claims(user string, more map[string]any) map[string]any {
	c := map[string]any{"iss": i.URL, "aud": []string{"account", "imap"}, "exp": time.Now().Add(time.Hour).Unix(), "preferred_username": user,
		"sub": "id-of-" + user, "email": user + "@example.org", "email_verified": true}
	maps.Copy(c, more)
	maps.DeleteFunc(c, func(_ string, v any) bool { return v == nil })
	return c
}

// Public returns the public half of a key.
func (i *Issuer) Public(id string) crypto.PublicKey {
	i.mu.Lock()
	defer i.mu.Unlock()
	return i.keys[id].Public()
}

// Token signs claims with a key of the issuer.
func (i *Issuer) Token(key string, claims map[string]any) string {
	i.t.Helper()
	i.mu.Lock()
	private := i.keys[key]
	i.mu.Unlock()
	algorithm := jose.ES256
	if _, ok := private.(*rsa.PrivateKey); ok {
		algorithm = jose.RS256
	}
	return Sign(i.t, jose.SigningKey{Algorithm: algorithm, Key: private}, key, claims)
}

// Sign makes a token.
func Sign(t testing.TB, key jose.SigningKey, id string, claims map[string]any) string {
	t.Helper()
	signer, err := jose.NewSigner(key, (&jose.SignerOptions{}).WithType("JWT").WithHeader("kid", id))
	if err != nil {
		t.Fatal(err)
	}
	token, err := jwt.Signed(signer).Claims(claims).Serialize()
	if err != nil {
		t.Fatal(err)
	}
	return token
}

// Know makes introspection and tokeninfo say something of an opaque token; nil forgets it.
func (i *Issuer) Know(token string, claims map[string]any) {
	i.mu.Lock()
	defer i.mu.Unlock()
	i.tokens[token] = claims
}

// ServeHTTP implements http.Handler.
func (i *Issuer) ServeHTTP(w http.ResponseWriter, r *http.Request) {
	i.mu.Lock()
	slow := i.slow
	if r.URL.Path == i.dwells {
		slow = time.Minute
	}
	i.mu.Unlock()
	select {
	case <-time.After(slow):
	case <-r.Context().Done(): // nobody waits any more
		return
	}
	i.mu.Lock()
	defer i.mu.Unlock()
	i.asked[r.URL.Path]++
	if i.down {
		http.Error(w, "down", http.StatusServiceUnavailable)
		return
	}
	var answer any
	switch r.URL.Path {
	case "/.well-known/openid-configuration":
		answer = map[string]string{"issuer": i.URL, "jwks_uri": i.URL + "/keys", "introspection_endpoint": i.URL + "/introspect"}
	case "/keys":
		set := append([]json.RawMessage{}, i.extra...)
		for id, key := range i.keys {
			about, err := published(id, key)
			var text []byte
			if err == nil {
				text, err = about.MarshalJSON()
			}
			if err != nil {
				http.Error(w, err.Error(), http.StatusInternalServerError)
				return
			}
			set = append(set, text)
		}
		answer = map[string][]json.RawMessage{"keys": set}
	case "/introspect":
		if id, secret, _ := r.BasicAuth(); id != "murder" || secret != url.QueryEscape(Secret) {
			http.Error(w, "who are you?", http.StatusUnauthorized)
			return
		}
		known := maps.Clone(i.tokens[r.PostFormValue("token")])
		if known == nil {
			known = map[string]any{}
		}
		known["active"] = len(known) > 0
		answer = known
	case "/tokeninfo":
		if answer = i.tokens[r.FormValue("access_token")]; i.tokens[r.FormValue("access_token")] == nil {
			http.Error(w, `{"error":"invalid_token"}`, http.StatusBadRequest)
			return
		}
	default:
		http.NotFound(w, r)
		return
	}
	w.Header().Set("Content-Type", "application/json")
	if err := json.NewEncoder(w).Encode(answer); err != nil {
		i.t.Log(err)
	}
}
