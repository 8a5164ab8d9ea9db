package oidc

import (
	"context"
	"crypto/sha256"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"net"
	"net/http"
	"net/url"
	"strings"
	"sync"
	"time"

	"murder/internal/auth"
	"murder/internal/auth/servers"
)

const (
	webTimeout  = 4 * time.Second
	maxAnswer   = 1 << 20
	toldFor     = 5 * time.Second
	googleFor   = time.Minute // instead, because Google throttles tokeninfo
	maxTold     = 10_000
	maxAsked    = 64 // questions to an issuer at a time
	discovery   = "/.well-known/openid-configuration"
	formEncoded = "application/x-www-form-urlencoded"
)

// web is how an issuer is reached.
type web struct {
	cfg     Config
	client  *http.Client
	servers *servers.List
	places  chan struct{}

	mu  sync.Mutex
	url string // found by discovery
}

func newWeb(cfg Config) *web {
	w := &web{cfg: cfg, url: cfg.URL, places: make(chan struct{}, maxAsked),
		client: &http.Client{Timeout: webTimeout, CheckRedirect: func(*http.Request, []*http.Request) error {
			return errors.New("the OIDC issuer returned a redirect: set url to the final address")
		}}}
	if cfg.TLS != nil {
		transport := http.DefaultTransport.(*http.Transport).Clone()
		transport.TLSClientConfig, w.client.Transport = cfg.TLS, transport
	}
	w.servers = servers.New(cfg.Name, []string{cfg.Issuer}, func(int) error { return w.greet() }, cfg.Logger, cfg.Metrics)
	w.servers.Hit, w.servers.Patience = "tokens that need it are not accepted", ""
	return w
}

// reconnect causes a TLS handshake with each host that is in use. The responses do not matter.
func (w *web) reconnect() {
	w.mu.Lock()
	addresses := []string{w.url}
	w.mu.Unlock()
	if w.cfg.URL == "" {
		addresses = append(addresses, strings.TrimSuffix(w.cfg.Issuer, "/")+discovery)
	}
	w.client.CloseIdleConnections()
	for _, address := range addresses {
		if strings.HasPrefix(address, "https:") {
			if resp, err := w.client.Head(address); err == nil {
				resp.Body.Close()
			}
		}
	}
}

// greet tells whether the issuer answers, whatever it says about itself.
func (w *web) greet() error {
	ctx, cancel := context.WithTimeout(context.Background(), w.client.Timeout/2)
	defer cancel()
	req, err := w.discover(ctx)
	if err != nil {
		return err
	}
	_, err = w.do(req, new(json.RawMessage))
	return err
}

func (w *web) discover(ctx context.Context) (*http.Request, error) {
	return http.NewRequestWithContext(ctx, http.MethodGet, strings.TrimSuffix(w.cfg.Issuer, "/")+discovery, nil)
}

// get asks the issuer, and reads its answer into v. answered tells which status codes are answers.
func (w *web) get(ctx context.Context, request func(ctx context.Context, url string) (*http.Request, error), v any) (status int, err error) {
	select {
	case w.places <- struct{}{}:
		defer func() { <-w.places }()
	default:
		return 0, fmt.Errorf("%w: too many concurrent requests to %s", auth.ErrUnavailable, w.cfg.Issuer)
	}
	err = w.servers.Ask(ctx, func(ctx context.Context, _ int) error {
		address, err := w.address(ctx)
		if err != nil {
			return err
		}
		req, err := request(ctx, address)
		if err == nil {
			status, err = w.do(req, v)
		}
		return err
	})
	return status, err
}

func (w *web) do(req *http.Request, v any) (int, error) {
	if err := Secure(req.URL); err != nil {
		return 0, fmt.Errorf("%w: %w", servers.ErrDown, err)
	}
	resp, err := w.client.Do(req)
	if err != nil {
		kind := servers.ErrDown
		if failed := (*url.Error)(nil); errors.As(err, &failed) {
			if failed.Timeout() {
				kind = servers.ErrSlow
			}
			err = failed.Err // without the address, which may hold the token
		}
		return 0, fmt.Errorf("%w: %s: %w", kind, req.URL.Host, err)
	}
	defer resp.Body.Close()
	if resp.StatusCode >= 500 || resp.StatusCode == http.StatusTooManyRequests {
		return resp.StatusCode, fmt.Errorf("%w: %s returned %s", servers.ErrDown, req.URL.Host, resp.Status)
	}
	if resp.StatusCode != http.StatusOK {
		return resp.StatusCode, nil
	}
	if err := json.NewDecoder(io.LimitReader(resp.Body, maxAnswer)).Decode(v); err != nil {
		return resp.StatusCode, fmt.Errorf("%w: %s%s cannot be read: %w", servers.ErrDown, req.URL.Host, req.URL.Path, err)
	}
	return resp.StatusCode, nil
}

// Secure refuses an address by which tokens or keys would cross the network in clear.
func Secure(u *url.URL) error {
	ip := net.ParseIP(u.Hostname())
	if u.Scheme == "https" || u.Scheme == "http" && (u.Hostname() == "localhost" || ip != nil && ip.IsLoopback()) {
		return nil
	}
	return fmt.Errorf("%s://%s is not secure: want https", u.Scheme, u.Host)
}

// rediscover makes the next request look up the address again: the issuer may have moved it.
func (w *web) rediscover() {
	w.mu.Lock()
	defer w.mu.Unlock()
	w.url = w.cfg.URL
}

// address returns where the issuer's keys are, or where it is asked, as it publishes it.
func (w *web) address(ctx context.Context) (string, error) {
	w.mu.Lock()
	known := w.url
	w.mu.Unlock()
	if known != "" {
		return known, nil
	}
	req, err := w.discover(ctx)
	if err != nil {
		return "", err
	}
	var about struct {
		Issuer        string `json:"issuer"`
		Keys          string `json:"jwks_uri"`
		Introspection string `json:"introspection_endpoint"`
	}
	status, err := w.do(req, &about)
	found := about.Keys
	if w.cfg.Check != CheckJWT {
		found = about.Introspection
	}
	switch {
	case err != nil:
		return "", err
	case status != http.StatusOK || found == "":
		return "", fmt.Errorf("%w: %s does not publish its endpoint (%d): set url", servers.ErrDown, req.URL, status)
	case about.Issuer != w.cfg.Issuer: // OpenID Connect Discovery section 4.3
		return "", fmt.Errorf("%w: %s identifies itself as %q: correct the issuer setting", servers.ErrDown, req.URL, about.Issuer)
	}
	w.mu.Lock()
	defer w.mu.Unlock()
	w.url = found
	return found, nil
}

// answers are what an issuer has said of tokens, by their SHA-256, for a short time.
type answers struct {
	mu    sync.Mutex
	known map[[32]byte]told
}

type told struct {
	claims claims
	until  time.Time
}

// ask asks the issuer about a token.
func (i *issuer) ask(ctx context.Context, token string) (claims, error) {
	sum, now := sha256.Sum256([]byte(token)), time.Now()
	i.told.mu.Lock()
	before, ok := i.told.known[sum]
	i.told.mu.Unlock()
	if ok && now.Before(before.until) {
		return before.claims, nil
	}
	var c claims
	status, err := i.web.get(ctx, func(ctx context.Context, address string) (*http.Request, error) {
		if i.Check == CheckTokeninfo {
			return http.NewRequestWithContext(ctx, http.MethodGet, address+"?"+url.Values{"access_token": {token}}.Encode(), nil)
		}
		req, err := http.NewRequestWithContext(ctx, http.MethodPost, address, strings.NewReader(url.Values{"token": {token}}.Encode()))
		if err != nil {
			return nil, err
		}
		secret, err := i.ClientSecret()
		req.Header.Set("Content-Type", formEncoded)
		req.SetBasicAuth(url.QueryEscape(i.ClientID), url.QueryEscape(secret)) // RFC 6749 section 2.3.1
		return req, err
	}, &c)
	switch {
	case err != nil && !errors.Is(err, auth.ErrUnavailable):
		return nil, fmt.Errorf("%w: %w", auth.ErrUnavailable, err)
	case err != nil:
		return nil, err
	case i.Check == CheckTokeninfo && status == http.StatusBadRequest, c["active"] == false:
		return nil, refuse("the issuer reports that the token is not valid")
	case status == http.StatusUnauthorized || status == http.StatusForbidden:
		return nil, fmt.Errorf("%w: %s refuses this client (%d): check client_id and client_secret_file", auth.ErrUnavailable, i.Issuer, status)
	case status != http.StatusOK, i.Check == CheckIntrospection && c["active"] != true:
		return nil, fmt.Errorf("%w: %s returned no valid response for a token (%d)", auth.ErrUnavailable, i.Issuer, status)
	}
	until := now.Add(toldFor)
	if i.Check == CheckTokeninfo {
		until = now.Add(googleFor)
	}
	if expires, ok := c.time("exp"); ok && expires.Before(until) {
		until = expires
	}
	i.told.mu.Lock()
	defer i.told.mu.Unlock()
	if len(i.told.known) >= maxTold {
		clear(i.told.known) // each is asked about once more
	}
	i.told.known[sum] = told{c, until}
	return c, nil
}
