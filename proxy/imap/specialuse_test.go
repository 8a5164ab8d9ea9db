package imap

import (
	"strings"
	"testing"
	"time"
)

func TestSpecialUseDuringMove(t *testing.T) {
	const sent, acl = "user.alice.Sent", "alice\tlrswipkxtecda\t"
	for _, c := range []struct{ command, ifUnfinished, ifFinished string }{
		{`LIST "" * RETURN (SPECIAL-USE)`, "x NO [UNAVAILABLE]", `\Sent`},
		{`LIST (SPECIAL-USE) "" *`, "x NO [UNAVAILABLE]", `\Sent`},
		{`XLIST "" *`, "x NO [UNAVAILABLE]", `\Sent`},
		{`LIST "" *`, "x OK", `\Sent`},
		{`LIST "" S* RETURN (METADATA (/private/specialuse))`, "x NO [UNAVAILABLE]", `* METADATA "Sent"`},
		{"GETMETADATA * /private/specialuse", "x NO [UNAVAILABLE]", `* METADATA "Sent"`},
	} {
		inVirtualTime(t, rigOptions{config: []func(*Config){func(c *Config) { c.SpecialUse = true }}}, func(t *testing.T, r *rig) {
			d := r.login("A", "alice")
			r.dir.deactivate(sent, "b1!default")
			if got := d.do(c.command); !strings.HasPrefix(got[len(got)-1], c.ifUnfinished) {
				t.Errorf("%s during a long move: %q", c.command, got)
			}

			time.AfterFunc(time.Second, func() { r.stubs["b2"].add(sent, acl) })
			if got := strings.Join(d.do(c.command), "\n"); !strings.Contains(got, c.ifFinished) || !strings.Contains(got, "x OK") {
				t.Errorf("%s during a short move: %s", c.command, got)
			}
		})
	}
}

func TestPlainListKeepsUsesOfWorkingBackend(t *testing.T) {
	const acl = "alice\tlrswipkxtecda\t"
	inVirtualTime(t, rigOptions{config: []func(*Config){func(c *Config) { c.SpecialUse = true }}}, func(t *testing.T, r *rig) {
		r.stubs["b2"].add("user.alice.Saved", acl)
		r.stubs["b1"].add("user.alice.Sent", acl)
		r.stubs["b2"].stop()
		check := func(when string) {
			if got := strings.Join(r.login(when, "alice").do(`LIST "" S*`), "\n"); !strings.Contains(got, `\Sent`) {
				t.Errorf("while an earlier folder is %s: %s", when, got)
			}
		}

		check("down")
		r.dir.deactivate("user.alice.Saved", "b2!default")
		check("moving")
	})
}
