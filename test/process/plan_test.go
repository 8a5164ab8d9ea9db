package process

import (
	"os/exec"
	"path/filepath"
	"strings"
	"testing"

	"murder/test/kit/harness"
	"murder/test/kit/mupdateline"
)

// planSite is a small cluster, operated with the current murderctl.
type planSite struct {
	t *testing.T
	c *harness.Cluster
}

func startPlanSite(t *testing.T) planSite {
	return planSite{t, harness.Start(t, harness.Options{Coordinators: 1, Args: []string{"--demo-backends", "0"}})}
}

// activate sends an ACTIVATE in a session of its own. A claim on another backend's name is refused, and registered.
func (s planSite) activate(name, location string, refused bool) {
	s.t.Helper()
	m, err := mupdateline.Login(s.c.Addr("c1", "mupdate"), admin, password)
	if err != nil {
		s.t.Fatal(err)
	}
	defer m.Close()
	if _, err := m.Do("ACTIVATE", name, location, "anyone\tl\t"); (err != nil) != refused {
		s.t.Fatalf("ACTIVATE %s %s: %v", name, location, err)
	}
}

func (s planSite) expect(line string, code int, want string) {
	s.t.Helper()
	cmd := exec.CommandContext(s.t.Context(), filepath.Join(filepath.Dir(binary(s.t)), "murderctl"),
		append([]string{"--addr", s.c.Env("C1_ADMIN")}, strings.Fields(line)...)...)
	out, err := cmd.CombinedOutput()
	if cmd.ProcessState.ExitCode() != code || !strings.Contains(string(out), want) {
		s.t.Fatalf("%s: %v, want exit %d and %q: %s", line, err, code, want, out)
	}
}

func TestYesAppliesOnlyWhatWasShown(t *testing.T) {
	t.Parallel()
	s := startPlanSite(t)
	s.activate("user.a", "b1!one", false)
	s.expect("mailbox remove-record user.a", 1, "on b1!one")
	s.activate("user.a", "b1!two", false)
	s.expect("mailbox remove-record user.a --yes", 1, "the plan has changed")
	s.expect("mailbox show user.a", 0, "b1!two")
	s.expect("mailbox remove-record user.a --yes", 0, "absent")

	const resolve = "mailbox resolve --against b1 --holder b2"
	s.activate("user.b", "b1!one", false)
	s.activate("user.c", "b1!one", false)
	s.activate("user.b", "b2!one", true)
	s.expect(resolve, 1, "claim 1 name")
	s.activate("user.c", "b2!one", true)
	s.expect(resolve+" --yes -o json", 1, `"changed": true`)
	s.expect("mailbox show user.b -o json", 0, `"server": "b1"`)
	s.expect(resolve+" --yes", 0, "2 names given to b2")
}
