package ldap

import (
	"errors"
	"reflect"
	"strings"
	"testing"
	"time"

	"murder/internal/auth"
	"murder/internal/auth/authtest"
)

// What Active Directory answers otherwise than OpenLDAP: nested groups, disabled accounts, and reasons as text.
func TestActiveDirectory(t *testing.T) {
	const alice, inner, outer = "CN=Alice,DC=ad,DC=example,DC=org", "CN=inner,OU=Groups,DC=ad,DC=example,DC=org", "CN=outer,OU=Groups,DC=ad,DC=example,DC=org"
	person := func(name, control string, groups ...string) authtest.Entry {
		return authtest.Entry{"objectcategory": {"person"}, "objectclass": {"user"}, "samaccountname": {name}, "mail": {name + "@example.org"}, "useraccountcontrol": {control}, "memberof": groups}
	}
	ad := authtest.StartActiveDirectory(t, map[string]authtest.Entry{
		alice: person("alice", "512", inner), "CN=Bob,DC=ad,DC=example,DC=org": person("bob", "514"),
		inner: {"objectclass": {"group"}, "cn": {"inner"}, "member": {alice}}, outer: {"objectclass": {"group"}, "cn": {"outer"}, "member": {inner}},
	})
	cfg := settings(t, &authtest.Slapd{Papers: authtest.NewPapers(t, t.TempDir())})
	cfg.URLs, cfg.AllowPlaintext = []string{ad.URL}, true
	cfg.BindDN, cfg.Base, cfg.NameAttribute, cfg.GroupsAttribute, cfg.HomeAttribute = "murder@ad.example.org", "dc=ad,dc=example,dc=org", "sAMAccountName", "", ""
	cfg.Filter = "(&(objectCategory=person)(objectClass=user)(|(sAMAccountName=%n)(userPrincipalName=%u)(mail=%u))(!(userAccountControl:1.2.840.113556.1.4.803:=2)))"
	cfg.GroupBase, cfg.GroupFilter = "ou=groups,dc=ad,dc=example,dc=org", "(&(objectClass=group)(member:1.2.840.113556.1.4.1941:=%D))"
	s := open(t, cfg)
	groups := func(want ...string) {
		t.Helper()
		a, err := s.Verify(t.Context(), "Alice@example.org", "alice-pw", imap)
		seen := map[string]bool{}
		for _, g := range a.Groups {
			seen[g] = true
		}
		wanted := map[string]bool{}
		for _, g := range want {
			wanted[g] = true
		}
		if err != nil || a.Name != "alice" || !reflect.DeepEqual(seen, wanted) {
			t.Errorf("%+v %v, want groups %v", a, err, want)
		}
	}
	groups("inner", "outer")
	ad.Set(outer, "member")
	groups("inner")
	if _, err := s.Verify(t.Context(), "bob", "bob-pw", imap); !errors.Is(err, auth.ErrUnknownUser) {
		t.Errorf("a disabled account: %v", err)
	}
	for reason, want := range map[string]error{"532": auth.ErrExpired, "773": auth.ErrExpired, "533": auth.ErrRejected, "701": auth.ErrRejected, "775": auth.ErrRejected} {
		ad.Refuse(alice, reason)
		_, err := s.Verify(t.Context(), "alice", "alice-pw", imap)
		if !errors.Is(err, want) || errors.Is(err, auth.ErrExpired) != errors.Is(want, auth.ErrExpired) || !strings.Contains(err.Error(), "data "+reason) ||
			auth.StateOf(err) != map[string]auth.State{"533": auth.Disabled, "701": auth.Expired, "775": auth.Locked}[reason] {
			t.Errorf("%s: %v", reason, err)
		}
		_, err = s.Verify(t.Context(), "alice@example.org", "alice-pw", imap)
		if refused := (*auth.StateError)(nil); errors.As(err, &refused) && refused.Name != "alice" {
			t.Errorf("%s: the refusal is for %q", reason, refused.Name)
		}
		if _, err := s.Verify(t.Context(), "alice", "x", imap); !errors.Is(err, auth.ErrRejected) || errors.Is(err, auth.ErrExpired) {
			t.Errorf("%s, and a wrong password: %v", reason, err)
		}
	}
	cfg.AllowPlaintext = false
	if _, err := open(t, cfg).Lookup(t.Context(), "alice", imap); !errors.Is(err, auth.ErrUnavailable) || !strings.Contains(err.Error(), "does not offer STARTTLS: use ldaps://") {
		t.Errorf("without a certificate: %v", err)
	}
}

// A search that is slow for one user keeps nobody else out.
func TestSlowSearch(t *testing.T) {
	const slow = "CN=Bob,DC=ad,DC=example,DC=org"
	ad := authtest.StartActiveDirectory(t, map[string]authtest.Entry{slow: {"samaccountname": {"bob"}}, "CN=Alice,DC=ad,DC=example,DC=org": {"samaccountname": {"alice"}}})
	ad.Ignore(slow)
	cfg := settings(t, &authtest.Slapd{Papers: ad.Papers})
	cfg.URLs, cfg.AllowPlaintext, cfg.Timeout = []string{ad.URL}, true, time.Second
	cfg.BindDN, cfg.Base, cfg.NameAttribute, cfg.Filter = "murder@ad.example.org", "dc=ad,dc=example,dc=org", "sAMAccountName", "(sAMAccountName=%n)"
	s := open(t, cfg)
	if _, err := s.Verify(t.Context(), "bob", "bob-pw", imap); !errors.Is(err, auth.ErrUnavailable) {
		t.Errorf("the slow one: %v", err)
	}
	if _, err := s.Verify(t.Context(), "alice", "alice-pw", imap); err != nil || len(s.Down()) > 0 {
		t.Errorf("another user: %v, down: %v", err, s.Down())
	}
}

// A directory that is slow to greet is none that is down: timeout says how slow it may be.
func TestSlowGreeting(t *testing.T) {
	ad := authtest.StartActiveDirectory(t, map[string]authtest.Entry{"CN=Alice,DC=ad,DC=example,DC=org": {"samaccountname": {"alice"}}})
	cfg := settings(t, &authtest.Slapd{Papers: ad.Papers})
	cfg.URLs = []string{"ldaps://" + ad.SlowTLS(t, 1100*time.Millisecond)}
	cfg.BindDN, cfg.Base, cfg.NameAttribute, cfg.Filter = "murder@ad.example.org", "dc=ad,dc=example,dc=org", "sAMAccountName", "(sAMAccountName=%n)"
	if _, err := open(t, cfg).Verify(t.Context(), "alice", "alice-pw", imap); err != nil {
		t.Error(err)
	}
	cfg.Timeout = 500 * time.Millisecond
	if _, err := open(t, cfg).Verify(t.Context(), "alice", "alice-pw", imap); !errors.Is(err, auth.ErrUnavailable) || !strings.Contains(err.Error(), "connecting took more than 500ms") {
		t.Error(err)
	}
}
