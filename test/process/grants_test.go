package process

import (
	"fmt"
	"strings"
	"testing"

	api "murder/cluster/admin"
	"murder/test/kit/harness"
	"murder/test/kit/mupdateline"
	"murder/test/kit/safety"
)

// An agent's own file makes no backend its own. A password that the coordinators know does, and so does an operator.
func TestAgentNeedsItsBackendsPassword(t *testing.T) {
	t.Parallel()
	ctx := t.Context()
	c := harness.Start(t, harness.Options{Coordinators: 1, Args: []string{"--mupdate-backend", "copied:right=c.test"}})
	must := func(err error) {
		t.Helper()
		if err != nil {
			t.Fatal(err)
		}
	}

	var own api.BackendCredentials
	must(c.MurderctlJSON(ctx, "c1", &own, "backend", "add", "own.test", "--host", "127.0.0.1"))
	for _, server := range []string{"other.test", "c.test"} {
		_, err := c.Murderctl(ctx, "c1", "backend", "add", server, "--host", "127.0.0.1")
		must(err)
	}

	host := c.Addr("c1", "mupdate")
	host = host[:strings.LastIndexByte(host, '.')+1] + "99"
	must(c.Join(ctx, "a1", "agent", host, fmt.Sprintf(`[mupdate]
listen = ["%s:3905"]
identities."other.test" = {role = "backend", servers = ["other.test"], password = "guessed"}
identities.copied = {role = "backend", servers = ["c.test"], password = "right"}
`, host)))
	activate := func(identity, password, server string) error {
		conn, err := mupdateline.Login(host+":3905", identity, password)
		must(err)
		defer conn.Close()
		_, err = conn.Do("ACTIVATE", "shared."+server, server+"!default", "anyone\tlrs\t")
		return err
	}

	must(activate(own.Authname, own.Password, "own.test"))
	must(activate("copied", "right", "c.test"))
	if err := activate("other.test", "guessed", "other.test"); err == nil || !strings.Contains(err.Error(), "not permitted") {
		t.Fatalf(safety.Violation+"a write for another backend: %v", err)
	}

	const advice = "node backends a1 c.test own.test other.test"
	c.AwaitOutput(t, "c1", "doctor", "murderctl "+advice)
	if _, err := c.Murderctl(ctx, "a1", strings.Fields(advice)...); err == nil {
		t.Fatal(safety.Violation + "the agent has granted itself a backend")
	}
	_, err := c.Murderctl(ctx, "c1", strings.Fields(advice)...)
	must(err)
	must(activate("other.test", "guessed", "other.test"))
}
