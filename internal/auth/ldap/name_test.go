package ldap

import (
	"errors"
	"strings"
	"testing"

	"murder/internal/auth"
	"murder/internal/auth/authtest"
)

func wantWarning(t *testing.T, s *Source, want string) {
	t.Helper()
	if got := strings.Join(s.Warnings(t.Context()), "\n"); !strings.Contains(got, want) {
		t.Errorf("want the warning %q, got:\n%s", want, got)
	}
}

// An entry opens a mailbox only if its name is certain and no other user has it.
func TestMailboxName(t *testing.T) {
	t.Parallel()
	person := func(dn, mail string, uids ...string) string {
		return "dn: " + dn + ",ou=people\nobjectClass: inetOrgPerson\nsn: x\ncn: x\nuserPassword: pw\nmail: " + mail + "\nuid: " + strings.Join(uids, "\nuid: ")
	}
	cfg := settings(t, authtest.StartSlapd(t, "",
		"dn: ou=a,ou=people\nobjectClass: organizationalUnit", "dn: ou=b,ou=people\nobjectClass: organizationalUnit",
		person("uid=alice", "alice@example.org", "a.smith", "alice"), person("uid=a.smith", "smith@example.org", "a.smith"),
		person("cn=x", "x@example.org", "one", "two"),
		person("uid=info,ou=a", "info@a.example", "info"), person("uid=info,ou=b", "info@b.example", "info"),
		authtest.Person("bob"), person("uid=bob,ou=a", "old@example.org", "bob")+"\nemployeeType: left"))
	s := open(t, cfg)
	cfg.AllowAmbiguousNames = true
	lenient := open(t, cfg)
	for _, c := range []struct{ user, name, refusal string }{
		{"alice", "alice", ""}, {"alice@example.org", "alice", ""}, {"smith@example.org", "a.smith", ""},
		{"bob@example.org", "bob", ""}, // the filter excludes the other bob
		{"two", "one", "has several values of uid"},
		{"info@a.example", "info", "would share the mailbox info"}, {"info@b.example", "info", "would share the mailbox info"},
	} {
		a, err := s.Lookup(t.Context(), c.user, imap)
		if c.refusal != "" {
			_, byPassword := s.Verify(t.Context(), c.user, "pw", imap)
			if !errors.Is(err, auth.ErrUnavailable) || !errors.Is(byPassword, auth.ErrUnavailable) || !strings.Contains(err.Error(), c.refusal) {
				t.Errorf("%s: %v; with a password: %v", c.user, err, byPassword)
			}
			a, err = lenient.Lookup(t.Context(), c.user, imap)
		}
		if err != nil || a.Name != c.name {
			t.Errorf("%s is %q, want %q: %v", c.user, a.Name, c.name, err)
		}
	}
	wantWarning(t, s, "several values of uid (change name, or set allow_ambiguous_names): cn=x,ou=people,")
	wantWarning(t, s, "the same uid (change name, or set allow_ambiguous_names): uid=info,ou=a,")
}

// Without a name attribute the typed domain selects the mailbox, so the filter or the operator must vouch for it.
func TestTypedDomain(t *testing.T) {
	t.Parallel()
	cfg := settings(t, authtest.StartSlapd(t, "", authtest.Person("alice", "description: alice@a.example", "o: a.example")))
	cfg.NameAttribute = ""
	for _, c := range []struct{ filter, domains, admitted string }{
		{"(uid=%n)", "", ""},
		{"(uid=%n)", "A.example", "a"},
		{"(uid=%n)", "*", "ab"},
		{"(|(uid=%n)(description=%u))", "", "a"},
		{"(&(uid=%n)(description=%u))", "", "a"},
		{"(&(uid=%n)(|(o=%d)(ou=%d)))", "", "a"},
	} {
		cfg.Filter, cfg.Domains = c.filter, strings.Fields(c.domains)
		s := open(t, cfg)
		for _, domain := range []string{"a", "b"} {
			user, want := "alice@"+domain+".example", strings.Contains(c.admitted, domain)
			if a, err := s.Verify(t.Context(), user, "alice-pw", imap); want && a.Name != user || !want && !errors.Is(err, auth.ErrUnknownUser) {
				t.Errorf("%+v, %s: %q %v", c, user, a.Name, err)
			}
		}
	}
}
