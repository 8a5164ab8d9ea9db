package chaos

import (
	"bytes"
	"io"
	"math/rand/v2"
	"os"
	"os/exec"
	"strings"
	"testing"

	"murder/test/kit/harness"
	"murder/test/kit/hosts"
)

// alone runs a test again in network and mount namespaces of its own, with programs that are built with some
// tags, and reports whether this is that run.
func alone(t *testing.T, tags ...string) bool {
	t.Helper()
	if hosts.IsIsolated() {
		return true
	}
	if err := hosts.Available(); err != nil {
		t.Skipf("needs %v", err)
	}
	bin, err := harness.Binaries()
	if len(tags) > 0 {
		bin = harness.Build(t, "chaos", tags...)
	}
	must(t, err)
	cmd := hosts.Isolated("-test.run=^"+t.Name()+"$", "-test.v", "-test.timeout=0")
	cmd.Env = append(cmd.Env, "MURDER_BIN="+bin)
	var out bytes.Buffer
	said := io.Writer(&out)
	if testing.Verbose() { // a long run shows where it is
		said = io.MultiWriter(&out, os.Stdout)
	}
	cmd.Stdout, cmd.Stderr = said, said
	if err := cmd.Run(); err != nil {
		if !testing.Verbose() {
			t.Logf("%s", out.String())
		}
		t.Errorf("in namespaces of its own: %v", err)
	}
	if strings.Contains(out.String(), "--- SKIP") {
		t.Skip("skipped there, see above")
	}
	return false
}

// sh runs commands.
func sh(t *testing.T, script string) {
	t.Helper()
	if out, err := exec.Command("sh", "-ec", script).CombinedOutput(); err != nil {
		t.Fatalf("%s: %v: %s", script, err, out)
	}
}

// separate gives each node of a cluster a network of its own, at the same address, and starts it again there.
// From then on the harness starts it there. While all are down, prepare may do what it likes for each.
func separate(t *testing.T, c *harness.Cluster, rnd *rand.Rand, prepare ...func(id string)) *hosts.Network {
	t.Helper()
	w, err := hosts.Separate(c, rnd)
	must(t, err)
	t.Cleanup(w.Close)
	for _, id := range c.Nodes() {
		for _, f := range prepare {
			f(id)
		}
	}
	c.Spawn = func(id string, cmd *exec.Cmd) error {
		cmd.Env = append(os.Environ(), "MURDER_SKEW="+skewFile(c, id))
		w.Place(id, cmd)
		return cmd.Start()
	}
	must(t, c.StartAll(c.Nodes()))
	return w
}
