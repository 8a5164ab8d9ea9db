//go:build cyrus

package cyrus

import (
	"strings"
	"testing"

	"murder/internal/cyrusconf"
	"murder/internal/cyrusconf/merge"
	"murder/test/kit/imapline"
)

// be1 has Debian's autocreate_quota, as after a join with 0.6.0. u2's inbox is on be2, and the shared mailbox is on be1.
func TestPackagedAutocreateAndOtherBackends(t *testing.T) {
	t.Parallel()
	for name, start := range map[string]func(*testing.T) *murder{
		// Without TLS the login succeeds, and the first command fails.
		"plain": func(t *testing.T) *murder { return newMurder(t, Options{Backends: 2}) },
		"TLS":   func(t *testing.T) *murder { return newDocumented(t, 2) },
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			m := start(t)
			m.ours(t)
			be1, o := m.Node("be1"), &onCall{murder: m, t: t}
			setOptions(t, be1, "autocreate_quota: 0")
			restartBackend(t, be1)
			admin := signOn(t, be1, m.Admin())
			ok(t, admin, "CREATE sales")
			ok(t, admin, "SETACL sales anyone lrs")
			ok(t, signOn(t, m.Node("be2"), m.Admin()), "CREATE user.u2")
			m.awaitBackends(t)
			status := func(c *imapline.Conn) error {
				_, err := c.OK("STATUS sales (MESSAGES)")
				return err
			}

			if atLeast(t, 3, 8) {
				eventually(t, func() error {
					if status(m.login(t, "u2")) == nil {
						t.Fatal("Cyrus survives the refused autocreate")
					}
					out, _ := o.run("c1", "doctor")
					return unless(strings.Contains(out, "autocreate_quota: -1"), out)
				})
			}

			setOptions(t, be1, "autocreate_quota: "+optionAfterJoin(t, "autocreate_quota"))
			restartBackend(t, be1)
			eventually(t, func() error { return status(m.login(t, "u2")) })
			ok(t, m.login(t, "u2"), "SELECT sales")

			if out, _ := o.run("c1", "backend", "check", be1.Server); atLeast(t, 3, 8) && !strings.Contains(out, "autocreate_quota: -1") {
				t.Errorf("backend check does not mention the failed logins:\n%s", out)
			}
			eventually(t, func() error {
				out, _ := o.run("c1", "doctor")
				return unless(!strings.Contains(out, "autocreate_quota"), out)
			})
		})
	}
}

// optionAfterJoin returns the value that backend join leaves for an option of the packaged imapd.conf.
func optionAfterJoin(t *testing.T, name string) string {
	t.Helper()
	conf, err := merge.Read(PackagedConf(t)+"/imapd.conf", PackagedConf(t)+"/cyrus.conf")
	if err != nil {
		t.Fatal(err)
	}
	result, err := conf.Merge(cyrusconf.Server{Name: "be1.rig.test"}, merge.Host{HasMail: true})
	if err != nil || len(result.Conflicts) > 0 {
		t.Fatal(err, result)
	}
	for _, f := range result.Files {
		if _, rest, found := strings.Cut(string(f.Content), "\n"+name+": "); found {
			value, _, _ := strings.Cut(rest, "\n")
			return value
		}
	}
	return conf.Option(name)
}
