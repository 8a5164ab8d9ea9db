package ldap

import (
	"fmt"
	"log/slog"
	"slices"
	"strings"
	"sync"
	"testing"

	"murder/internal/auth/authtest"
)

func groupOf(dn string, users ...string) string {
	entry := "dn: " + dn + "\nobjectClass: groupOfNames"
	for _, user := range users {
		entry += "\nmember: uid=" + user + "," + authtest.People
	}
	return entry
}

// A group that only has the same name as the administrators' group gives no rights.
func TestPrivilegedGroups(t *testing.T) {
	t.Parallel()
	const dn, lists = "cn=mailadmins," + authtest.Groups, "ou=lists," + authtest.Groups
	slapd := authtest.StartSlapd(t, "", authtest.Person("boss"), authtest.Person("reader"), authtest.Person("outsider"), authtest.Person("forger"),
		"dn: "+lists+"\nobjectClass: organizationalUnit", "dn: ou=roles\nobjectClass: organizationalUnit",
		groupOf(dn, "boss"), groupOf("cn=mailadmins,"+lists, "reader"),
		"dn: ou=tr,"+lists+"\nobjectClass: organizationalUnit", groupOf("cn=MA\u0130LADM\u0130NS,ou=tr,"+lists, "forger"),
		groupOf("cn=Helpdesk,ou=groups", "boss"), groupOf("cn=helpdesk,ou=roles", "outsider"),
		groupOf(`cn=cn\=mailadmins\,ou\=groups\,dc\=example\,dc\=org,`+lists, "forger"))
	for mode, edit := range map[string]func(*Config){
		"memberOf":     func(c *Config) { c.GroupBase = authtest.Groups },
		"group_filter": func(c *Config) { c.GroupsAttribute, c.GroupBase, c.GroupFilter = "", authtest.Groups, "(member=%D)" },
		"whole tree":   func(*Config) {},
	} {
		for group, want := range map[string]string{
			dn: "boss", "CN=MailAdmins, OU=Groups, DC=example, DC=org": "boss", "mailadmins": "", "helpdesk": "boss", "HELPDESK": "boss",
		} {
			if mode == "whole tree" && strings.EqualFold(group, "helpdesk") {
				want = ""
			}
			cfg := settings(t, slapd)
			cfg.PrivilegedGroups = func() []string { return []string{group} }
			edit(&cfg)
			s := open(t, cfg)
			for _, user := range []string{"boss", "reader", "outsider", "forger"} {
				if a, err := s.Lookup(t.Context(), user, imap); err != nil || a.StandsIn([]string{"group:" + group}) != (user == want) {
					t.Errorf("%s, group:%s: %+v %v", mode, group, a, err)
				}
			}
			if a, err := s.Lookup(t.Context(), "reader", imap); err != nil || a.StandsIn([]string{"group:mailadmins"}) {
				t.Errorf("%s: an account that was cached before a reload gets rights through a group with the same name: %+v %v", mode, a, err)
			}
			if want == "" {
				wantWarning(t, s, "group:"+group+" gives no rights because several groups have that name")
			}
		}
	}
	cfg := settings(t, slapd)
	cfg.GroupBase, cfg.PrivilegedGroups = authtest.Groups, func() []string { return []string{"cn=typo," + authtest.Groups} }
	s := open(t, cfg)
	for user, want := range map[string][]string{"boss": {"mailadmins", "helpdesk", "Helpdesk"}, "outsider": nil} {
		if a, err := s.Lookup(t.Context(), user, imap); err != nil || !slices.Equal(a.Groups, want) {
			t.Errorf("groups of %s: %q, want %q: %v", user, a.Groups, want, err)
		}
	}
	wantWarning(t, s, "outside group_base (widen or remove it to use them): cn=helpdesk,ou=roles,")
	wantWarning(t, s, "group:cn=typo,"+authtest.Groups+" does not exist")
}

// A user has more groups than the server returns at once.
func TestManyGroups(t *testing.T) {
	t.Parallel()
	for _, c := range []struct {
		limits       string
		groups, want int
	}{
		{"", 520, 520}, // the default limit of 500 also applies to the sum of all pages
		{"sizelimit size.soft=10 size.hard=10 size.prtotal=unlimited", 520, 520},
		{"sizelimit size.soft=10 size.hard=10 size.prtotal=disabled", 25, 25},
		{"sizelimit 10", 60, 50},
	} {
		entries := []string{authtest.Person("alice")}
		for i := range c.groups {
			entries = append(entries, fmt.Sprintf("dn: cn=g%d,ou=groups\nobjectClass: posixGroup\ngidNumber: 7\nmemberUid: alice", i))
		}
		var log strings.Builder
		cfg := settings(t, authtest.StartSlapd(t, c.limits, entries...))
		cfg.GroupsAttribute, cfg.GroupBase, cfg.GroupFilter, cfg.Logger = "", authtest.Groups, "(memberUid=%n)", slog.New(slog.NewTextHandler(&log, nil))
		cfg.Timeout *= 10 // this is about counts
		s := open(t, cfg)
		var logins sync.WaitGroup
		for range 4 { // paged searches must not share a connection
			logins.Go(func() {
				if a, err := s.Verify(t.Context(), "alice", "alice-pw", imap); err != nil || len(a.Groups) != c.want {
					t.Errorf("%q: %d groups, want %d: %v", c.limits, len(a.Groups), c.want, err)
				}
			})
		}
		logins.Wait()
		if warnings := strings.Count(log.String(), "only some of a user's groups"); warnings != min(1, c.groups-c.want) {
			t.Errorf("%q: log: %s", c.limits, &log)
		}
	}
}

// Active Directory returns more than 1500 values of memberOf in ranges.
func TestRangedAttribute(t *testing.T) {
	t.Parallel()
	groups := make([]string, 3100)
	for i := range groups {
		groups[i] = fmt.Sprintf("CN=g%d,DC=ad,DC=example,DC=org", i)
	}
	ad := authtest.StartActiveDirectory(t, map[string]authtest.Entry{"CN=Alice,DC=ad,DC=example,DC=org": {"samaccountname": {"alice"}, "memberof": groups}})
	cfg := settings(t, &authtest.Slapd{Papers: ad.Papers})
	cfg.URLs, cfg.Timeout = []string{ad.Secure}, 10*cfg.Timeout
	cfg.BindDN, cfg.Base, cfg.NameAttribute, cfg.Filter = "murder@ad.example.org", "dc=ad,dc=example,dc=org", "sAMAccountName", "(sAMAccountName=%u)"
	if a, err := open(t, cfg).Lookup(t.Context(), "alice", imap); err != nil || len(a.Groups) != len(groups) {
		t.Errorf("%d groups: %v", len(a.Groups), err)
	}
}

// A group that lists members by uid does not count for a user who has the same name in another domain.
func TestGroupsOfNamesake(t *testing.T) {
	t.Parallel()
	cfg := settings(t, authtest.StartSlapd(t, "",
		authtest.Person("boss", "description: chief@a.example"), authtest.Person("guest", "description: boss@b.example"),
		authtest.Person("clerk", "description: clerk@a.example"),
		"dn: cn=mailadmins,ou=groups\nobjectClass: posixGroup\ngidNumber: 1\nmemberUid: boss\nmemberUid: clerk"))
	cfg.Filter, cfg.NameAttribute = "(description=%u)", "description"
	cfg.GroupsAttribute, cfg.GroupBase, cfg.GroupFilter = "", authtest.Groups, "(memberUid=%n)"
	s := open(t, cfg)
	for user, member := range map[string]bool{"clerk@a.example": true, "boss@b.example": false} {
		if a, err := s.Lookup(t.Context(), user, imap); err != nil || slices.Contains(a.Groups, "mailadmins") != member {
			t.Errorf("%s: groups %q, %v", user, a.Groups, err)
		}
	}
}
