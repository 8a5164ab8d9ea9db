package socketmap

import (
	"net/http"
	"net/http/httptest"
	"testing"

	"murder/internal/mbox"
	"murder/lmtp"
	"murder/test/kit/safety"
)

var allMaps = []string{"mailbox", "mailbox-strict", "backend", "transport", "transport-proxy", "http"}

func wantKind(t *testing.T, s *Server, want kind, tables []string, keys ...string) {
	t.Helper()
	for _, table := range tables {
		for _, key := range keys {
			got := s.ask(t.Context(), table, key).kind
			if table == "http" {
				req, rec := httptest.NewRequestWithContext(t.Context(), http.MethodGet, "/", nil), httptest.NewRecorder()
				req.SetPathValue("addr", key)
				Handler(s.cfg.Resolver, s.cfg.Domains, s.cfg.DeferUnknown, nil).ServeHTTP(rec, req)
				got = map[int]kind{200: found, 404: notFound, 503: temporary}[rec.Code]
			}
			if got != want {
				t.Errorf(safety.Violation+"%s %s: result %d, want %d", table, key, got, want)
			}
		}
	}
}

func TestOtherSitesAreNeverFound(t *testing.T) {
	foreign := []string{"alice@partner.example", "Alice+Work@PARTNER.example.", "nobody@partner.example", "carol@partner.example",
		"+news@partner.example", "alice@sub.example.org", "alice@myexample.org", "alice@example.org.net", "alice@example.org..", "alice@.",
		"alice@[192.0.2.1]", "alice@müller.example", `"alice@example.org"@partner.example`, "@example.org:alice@partner.example",
		"@partner.example", ".example", "*"}
	for name, cfg := range map[string]lmtp.ResolverConfig{
		"plain":           {},
		"catchall":        {Mapping: lmtp.Mapping{Catchall: "alice"}},
		"unknown backend": {UnknownUsers: "be1"},
		"virtdomains":     {Mapping: lmtp.Mapping{Catchall: "alice", Namespace: mbox.Namespace{Virtual: true, DefaultDomain: "example.org"}}},
	} {
		t.Run(name, func(t *testing.T) {
			s, dir := fixture(t)
			cfg.Directory = dir
			var err error
			s.cfg.Resolver, err = lmtp.NewResolver(cfg)
			if err != nil {
				t.Fatal(err)
			}
			s.cfg.Namespace = cfg.Mapping.Namespace
			s.cfg.Namespace.DefaultDomain = "example.org"
			wantKind(t, s, notFound, allMaps, "*", ".example")

			routing := []string{"backend", "transport", "transport-proxy"}
			wantKind(t, s, notFound, routing, foreign...)
			wantKind(t, s, notFound, routing[1:], "partner.example", "localhost")
			wantKind(t, s, found, allMaps, "alice@example.org", "Alice+Work@EXAMPLE.org", "+news@example.org")
			if name == "virtdomains" {
				dir.entries["other.example!user.eve"] = mbox.Entry{Name: "other.example!user.eve", Location: "be1!p", State: mbox.Active}
				wantKind(t, s, found, routing, "eve@other.example")
				wantKind(t, s, notFound, routing, "alice@other.example")
			} else {
				wantKind(t, s, found, []string{"mailbox", "mailbox-strict", "http"}, "alice@partner.example")
			}

			s.cfg.Domains.Set([]string{"example.org", "xn--bcher-kva.example"})
			wantKind(t, s, notFound, allMaps, foreign...)
			wantKind(t, s, notFound, allMaps, "partner.example", "localhost")
			wantKind(t, s, found, allMaps, "alice@example.org", "Alice+Work@EXAMPLE.org.", "alice@XN--bcher-kva.example", "+news@example.org")
			wantKind(t, s, found, []string{"mailbox", "mailbox-strict", "backend", "http"}, "alice")
			wantKind(t, s, notFound, []string{"transport", "transport-proxy"}, "alice")
			if name != "plain" {
				wantKind(t, s, found, []string{"mailbox", "transport", "http"}, "nobody@example.org")
			}

			s.cfg.DeferUnknown = true
			dir.set(mbox.ErrUnavailable, false)
			wantKind(t, s, notFound, allMaps, foreign...)
			wantKind(t, s, temporary, allMaps, "unheard@example.org")
		})
	}
}

func TestDomainsAreNeededForRouting(t *testing.T) {
	for query, want := range map[[2]string]bool{
		{"mailbox", "alice@x"}: false, {"backend", "alice"}: false,
		{"backend", "alice@x"}: true, {"transport", "*"}: true, {"transport-proxy", "nobody@x"}: true,
	} {
		s, _ := fixture(t)
		s.ask(t.Context(), query[0], query[1])
		if got := s.cfg.Domains.Needed(); got != want {
			t.Errorf("after %v: %v, want %v", query, got, want)
		}
		s.cfg.Domains.Set([]string{"x"})
		if s.cfg.Domains.Needed() {
			t.Errorf("after %v: still needed when set", query)
		}
	}
}

func TestLastBackendLookup(t *testing.T) {
	for query, want := range map[[2]string]bool{
		{"transport", "jane@example.org"}: true, {"backend", "jane@example.org"}: true,
		{"transport-proxy", "jane@example.org"}: false, {"mailbox", "jane@example.org"}: false, {"backend", "jane"}: false,
	} {
		var d Domains
		d.note(query[0], query[1])
		if got := !d.LastBackendLookup().IsZero(); got != want {
			t.Errorf("%q counts as a route to a backend: %t", query, got)
		}
	}
}
