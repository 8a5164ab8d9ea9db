// Package oidc verifies the tokens of OpenID issuers: by their signature, or by asking the issuer.
package oidc

import (
	"cmp"
	"context"
	"crypto/sha256"
	"crypto/tls"
	"fmt"
	"log/slog"
	"net/http"
	"slices"
	"strings"
	"sync"
	"time"

	"github.com/go-jose/go-jose/v4"
	"github.com/go-jose/go-jose/v4/jwt"
	"github.com/prometheus/client_golang/prometheus"

	"murder/internal/auth"
)

// How an issuer's tokens are checked.
const (
	CheckJWT           = "jwt"           // by their signature
	CheckIntrospection = "introspection" // RFC 7662
	CheckTokeninfo     = "tokeninfo"     // Google's
)

// skew is how far clocks may differ.
const skew = time.Minute

// Config describes one issuer. The keys of the configuration have the same names.
type Config struct {
	Name          string // of the source: oidc.NAME
	Issuer        string
	Audience      []string
	Check         string // "" is CheckJWT
	URL           string // of its keys, or where it is asked; "" as the issuer publishes it
	ClientID      string
	ClientSecret  func() (string, error)
	Scope         string // that a token must have; "" for any
	NameClaim     string // "" is preferred_username, bound to sub
	GroupsClaim   string
	AcceptUnknown bool

	UnknownDomains []string
	AllowAdmins    bool
	AllowIDTokens  bool

	TLS     *tls.Config // nil for the default
	Logger  *slog.Logger
	Metrics prometheus.Registerer
}

// Issuers are all whose tokens are accepted.
type Issuers struct{ list []*issuer }

type issuer struct {
	Config
	web  *web
	keys keys
	told answers

	binds bool // the operator has not vouched for the claim with the name
}

// New returns the issuers. It connects to nothing.
func New(configs ...Config) *Issuers {
	s := &Issuers{}
	for _, c := range configs {
		binds := c.NameClaim == ""
		c.Check, c.NameClaim = cmp.Or(c.Check, CheckJWT), cmp.Or(c.NameClaim, "preferred_username")
		i := &issuer{Config: c, web: newWeb(c), binds: binds}
		i.told.known = map[[32]byte]told{}
		s.list = append(s.list, i)
	}
	return s
}

// Down returns the issuers that do not answer, and why.
func (s *Issuers) Down() map[string]error {
	down := map[string]error{}
	for _, i := range s.list {
		for server, err := range i.web.servers.Down() {
			down[server] = err
		}
	}
	return down
}

// Unavailable reports whether an issuer is down whose tokens cannot be checked with cached keys.
func (s *Issuers) Unavailable() bool {
	for _, i := range s.list {
		if len(i.web.servers.Down()) > 0 && (i.Check != CheckJWT || !i.keys.usable()) {
			return true
		}
	}
	return false
}

// Greet opens a new connection to each issuer, and to the host of its keys or its token endpoint.
func (s *Issuers) Greet() {
	for _, i := range s.list {
		i.web.reconnect()
	}
}

// Retry asks the issuers that do not answer again.
func (s *Issuers) Retry(ctx context.Context) {
	var all sync.WaitGroup
	for _, i := range s.list {
		all.Go(func() {
			i.web.servers.Retry(ctx, func(ctx context.Context, _ int) error {
				address, err := i.web.address(ctx)
				if err != nil {
					return err
				}
				req, err := http.NewRequestWithContext(ctx, http.MethodGet, address, nil)
				if err == nil {
					_, err = i.web.do(req, new(any))
				}
				return err
			})
		})
	}
	all.Wait()
}

// Expire makes the next token of each issuer fetch its keys again, or be checked there again.
func (s *Issuers) Expire() {
	for _, i := range s.list {
		i.keys.expire()
		i.told.mu.Lock()
		clear(i.told.known)
		i.told.mu.Unlock()
	}
}

// Ask finds out whether the issuers can be asked: it reads their keys, or where else they are asked.
func (s *Issuers) Ask(ctx context.Context) map[string]error {
	answers := map[string]error{}
	for _, i := range s.list {
		if i.Check == CheckJWT {
			_, answers[i.Name] = i.keys.get(ctx, i.web, "", false)
		} else {
			_, answers[i.Name] = i.web.address(ctx)
		}
	}
	return answers
}

func (s *Issuers) scope() string {
	for _, i := range s.list {
		if i.Scope != "" {
			return i.Scope
		}
	}
	return "openid"
}

// Verify returns whom a token belongs to. An error wraps auth.ErrRejected, or auth.ErrUnavailable if the token could
// not be checked.
func (s *Issuers) Verify(ctx context.Context, token string) (auth.Proof, error) {
	i, parsed, c, err := s.find(token)
	if err != nil {
		return auth.Proof{}, err
	}
	if i.Check == CheckJWT {
		err = i.signed(ctx, parsed)
	} else {
		c, err = i.ask(ctx, token)
	}
	if err == nil {
		err = i.checkKind(parsed, c)
	}
	var p auth.Proof
	if err == nil {
		p, err = i.prove(c)
	}
	if err != nil {
		return auth.Proof{Name: c.text(i.NameClaim)}, &auth.SourceError{Source: i.Name, Server: i.Issuer, Err: err}
	}
	return p, nil
}

// algorithms are those with a key pair: with others, whoever checks tokens could also make them.
var algorithms = []jose.SignatureAlgorithm{jose.RS256, jose.RS384, jose.RS512, jose.PS256, jose.PS384, jose.PS512, jose.ES256, jose.ES384, jose.ES512, jose.EdDSA}

// find returns the issuer that a token names, and what it says, which nobody has checked. One that names none is for
// the issuer that is asked.
func (s *Issuers) find(token string) (_ *issuer, parsed *jwt.JSONWebToken, c claims, err error) {
	parsed, err = jwt.ParseSigned(token, algorithms)
	if err == nil {
		err = parsed.UnsafeClaimsWithoutVerification(&c)
	}
	named := c.text("iss")
	for _, i := range s.list {
		if named == i.Issuer || named == "" && i.Check != CheckJWT {
			return i, parsed, c, nil
		}
	}
	switch {
	case named == "" && err != nil:
		return nil, nil, nil, refuse("the token is not signed with a public-key algorithm: %w", err)
	case strings.HasPrefix(named, "https://sts.windows.net/"):
		return nil, nil, nil, refuse("token of %s: set requestedAccessTokenVersion to 2 in the application's manifest", named)
	}
	return nil, nil, nil, refuse("token from %q, which is not a configured issuer", named)
}

func refuse(format string, args ...any) error {
	return fmt.Errorf("%w: %w", auth.ErrRejected, fmt.Errorf(format, args...))
}

// signed checks a token's signature.
func (i *issuer) signed(ctx context.Context, token *jwt.JSONWebToken) error {
	id := ""
	if len(token.Headers) > 0 {
		id = token.Headers[0].KeyID
	}
	for _, suspect := range []bool{false, true} { // the issuer may have replaced a key and kept its id
		candidates, err := i.keys.get(ctx, i.web, id, suspect)
		if err != nil {
			return err
		}
		if slices.ContainsFunc(candidates, func(key jose.JSONWebKey) bool { return token.Claims(key.Key) == nil }) {
			return nil
		}
	}
	return refuse("the signature is wrong")
}

// prove checks what a token says, once it is known that the issuer says it.
func (i *issuer) prove(c claims) (auth.Proof, error) {
	now := time.Now()
	expires, ok := c.time("exp")
	begins, _ := c.time("nbf")
	audience := c.list("aud")
	if len(audience) == 0 && i.Check == CheckIntrospection {
		audience = c.list("client_id") // RFC 7662 section 2.2 lets issuers leave out aud
	}
	switch {
	case !ok:
		return auth.Proof{}, refuse("the token has no expiry time")
	case now.After(expires.Add(skew)):
		return auth.Proof{}, refuse("the token expired %v ago", now.Sub(expires).Round(time.Second))
	case now.Before(begins.Add(-skew)):
		return auth.Proof{}, refuse("the token is not valid yet")
	case !slices.ContainsFunc(i.Audience, func(a string) bool { return slices.Contains(audience, a) }):
		return auth.Proof{}, refuse("token is for %v, not for %v: add an audience mapper, or correct audience", audience, i.Audience)
	case i.Scope != "" && !slices.Contains(strings.Fields(c.text("scope")+" "+c.text("scp")), i.Scope):
		return auth.Proof{}, refuse("the token lacks the scope %s", i.Scope)
	}
	verified := strings.EqualFold(fmt.Sprint(c["email_verified"]), "true") // Google writes a text
	p := auth.Proof{Name: c.text(i.NameClaim), Source: i.Name, Groups: c.list(i.GroupsClaim),
		AcceptUnknown: i.AcceptUnknown, UnknownDomains: i.UnknownDomains, Unprivileged: !i.AllowAdmins}
	switch {
	case p.Name == "": // never another claim: the user may write some of them himself
		return auth.Proof{}, refuse("the token has no %s, the claim that the name setting refers to", i.NameClaim)
	case i.NameClaim == "email" && !verified:
		return auth.Proof{}, refuse("the address %s is not verified", p.Name)
	case i.binds && c.text("sub") == "":
		return auth.Proof{}, refuse("the token has no sub: set name to a claim that users can neither choose nor change")
	case verified && c.text("email") != "":
		p.Others = []string{c.text("email")}
	}
	if i.binds { // OpenID Connect Core section 5.7: only iss and sub together identify a person
		p.Subject = fmt.Sprintf("%.16x", sha256.Sum256([]byte(i.Issuer+"\x00"+c.text("sub"))))
	}
	return p, nil
}

// claims are what a token or an issuer says.
type claims map[string]any

func (c claims) text(name string) string {
	text, _ := c[name].(string)
	return text
}

// list reads a text or a list of texts.
func (c claims) list(name string) (list []string) {
	switch v := c[name].(type) {
	case string:
		return []string{v}
	case []any:
		for _, item := range v {
			if text, ok := item.(string); ok {
				list = append(list, text)
			}
		}
	}
	return list
}

// time reads seconds since 1970, which Google writes as a text.
func (c claims) time(name string) (time.Time, bool) {
	var seconds float64
	switch v := c[name].(type) {
	case float64:
		seconds = v
	case string:
		if _, err := fmt.Sscan(v, &seconds); err != nil {
			return time.Time{}, false
		}
	default:
		return time.Time{}, false
	}
	return time.Unix(int64(seconds), 0), true
}
