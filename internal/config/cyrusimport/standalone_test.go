package cyrusimport

import (
	"slices"
	"strings"
	"testing"

	"murder/internal/config"
)

func standaloneNotes(option, value string, frontends ...config.Adopted) string {
	s := Standalone{Name: "old", HasMail: true, Values: func(_, name string) []string {
		return []string{"", map[string]string{option: value}[name]}
	}}
	return strings.Join(s.Notes(frontends), "\n")
}

func TestStandaloneNotesEndWhenAllFrontendsAgree(t *testing.T) {
	for _, c := range []struct{ option, value, want string }{
		{"postuser", "shared", `lmtp.postuser = "shared"`},
		{"createonpost", "1", `lmtp.unknown_user_backend = "old"`},
		{"autocreate_quota", "2G", "imap.autocreate = true"},
		{"timeout", "45", `imap.idle_timeout = "45m"`},
		{"maxlogins_per_host", "15", "imap.max_per_address = 15, pop3.max_per_address = 15"},
	} {
		frontend := config.Default(config.Frontend)
		unchanged := frontend.AdoptedInUse()
		for setting := range strings.SplitSeq(c.want, ", ") {
			key, value, _ := strings.Cut(setting, " = ")
			if err := frontend.Set(key, value); err != nil {
				t.Fatal(err)
			}
		}

		for _, other := range []config.Adopted{unchanged, nil} {
			if got := standaloneNotes(c.option, c.value, frontend.AdoptedInUse(), other); !strings.HasSuffix(got, ": "+c.want) {
				t.Errorf("%s: got %q, want %q", c.option, got, c.want)
			}
		}
		if got := standaloneNotes(c.option, c.value, frontend.AdoptedInUse()); got != "" {
			t.Errorf("%s, after the change: %s", c.option, got)
		}
	}

	if got := standaloneNotes("autocreate_quota", "-1", nil) + standaloneNotes("allowapop", "0", nil); got != "" {
		t.Errorf("options that are off: %s", got)
	}
}

// A new rule needs its key in config.Adopted, or a place in these lists.
func TestStandaloneNotesCoverEveryRule(t *testing.T) {
	const mustMatch = `altnamespace unixhierarchysep userprefix sharedprefix altprefix deletedprefix defaultdomain
		username_tolower crossdomains crossdomains_onlyother `
	const onlyInAMurder = `servername proxy_authname tls_server_ca_file sieve_allowreferrals serverlist
		serverlist_select_mode serverlist_select_soft_usage_limit`

	frontend := config.Default(config.Frontend)
	options, values := strings.Fields(lostBehindFrontends), frontend.Adopted()
	for _, r := range rules(frontend) {
		if !slices.Contains(strings.Fields(mustMatch+onlyInAMurder), r.option) {
			options = append(options, r.option)
		}
	}
	for _, option := range options {
		if standaloneNotes(option, "1", values) == "" && standaloneNotes(option, "0", values) == "" {
			t.Errorf("%s gets no note", option)
		}
	}
}
