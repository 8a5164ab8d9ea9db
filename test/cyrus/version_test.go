//go:build cyrus

package cyrus

import (
	"strings"
	"testing"
)

func atLeast(t testing.TB, major, minor int) bool {
	t.Helper()
	return AtLeast(t, major, minor)
}

// A node runs the release that it is given, beside a node with the default release.
func TestReleasePerNode(t *testing.T) {
	t.Parallel()
	for _, release := range Releases {
		t.Run(string(release), func(t *testing.T) {
			t.Parallel()
			r := Start(t, Options{Releases: map[string]Release{"be2": release}})
			if got := r.Node("be2").Release(); got != release {
				t.Fatalf("be2 has release %s", got)
			}
			for _, n := range r.Backends() {
				c := signOn(t, n, r.Admin())
				ok(t, c, "CREATE user.u1")
				reply, err := c.OK("ID NIL")
				if id := strings.Join(reply.Lines, "\n"); err != nil || !strings.Contains(id, `"version" "`+string(n.Release())+".") {
					t.Errorf("%s should run %s: %s, %v", n.Name, n.Release(), id, err)
				}
				if names, err := n.names(); err != nil || len(names) != 1 {
					t.Errorf("ctl_mboxlist on %s lists %q: %v", n.Name, names, err)
				}
			}
		})
	}
}
