//go:build cyrus

package moves

import (
	"fmt"
	"strings"
	"testing"

	"murder/test/cyrus"
	"murder/test/kit/harness"
	"murder/test/kit/mailuser"
	"murder/test/kit/manual"
)

// The patching guide is followed under load, with a restart of its processes for each reboot.
// test/install does that with systemd, agents and a load balancer, but needs Docker.
func TestPatchingGuide(t *testing.T) {
	t.Parallel()
	requireBarriers(t)
	s := patchSite{
		modeSite{startRelaySite(t, harness.Options{Frontends: 2}, cyrus.Options{NoPush: true, Users: []string{"jane"}})},
		must[*manual.Page](t)(manual.Read("../../docs/guides/upgrade.md")),
	}
	u, before := s.create(t, "jane")
	s.ctl(t, "backend", "replica", "sync", s.be1.Server, "prefer")
	load := u.Start(t, mailuser.Traffic{IMAP: s.Addr("f1", "imap"), LMTP: s.Addr("f2", "lmtp")})
	s.awaitProtected(t, "Before you start")

	s.patchReplica(t, s.be2, load)
	s.patchReplica(t, s.be1, load)
	s.patchNodes(t, "Patch the coordinators", s.Coordinators(), load)
	s.patchNodes(t, "Patch the frontends", []string{"f1", "f2"}, load)
	s.awaitProtected(t, "Check the result")

	load.Check(t, before, addresses(s.be1))
	s.awaitReplicated(t)
	if counts, err := load.Count(s.be2.Addr(cyrus.IMAPPort)); err != nil || len(counts.Lost) > 0 {
		t.Errorf("on the replica: %+v, %v", counts, err)
	}
	// test/install runs the page's other blocks.
	for _, heading := range []string{"Upgrade", "Upgrade", "Upgrade", "Upgrade", "Upgrade", "Finalize", "Finalize", "Downgrade", "Remove"} {
		s.take(t, heading)
	}
	if left := s.page.Left(); len(left) > 0 {
		t.Errorf("commands that this test does not run: %q", left)
	}
}

type patchSite struct {
	modeSite
	page *manual.Page
}

func (s patchSite) take(t *testing.T, heading string) string {
	names := strings.NewReplacer("be1.example.org", s.be1.Server, "be1r.example.org", s.be2.Server)
	return names.Replace(must[string](t)(s.page.Take(heading)))
}

func (s patchSite) run(t *testing.T, node, commands string) (string, error) {
	var all strings.Builder
	for line := range strings.Lines(commands) {
		out, err := s.Murderctl(t.Context(), node, strings.Fields(line)[1:]...)
		if err != nil {
			return "", fmt.Errorf("%w\n%s", err, out)
		}
		all.Write(out)
	}
	return all.String(), nil
}

func (s patchSite) awaitProtected(t *testing.T, heading string) {
	commands, out := s.take(t, heading), ""
	pairAwait(t, "the pair is protected", func() (err error) {
		if out, err = s.run(t, s.at, commands); err != nil {
			return err
		}
		return pairCheck(strings.Contains(out, "protected (prefer)") && !strings.Contains(out, "not protected"), out)
	})
	t.Log(commands, out)
}

// patchReplica restarts the replica, and switches the users to it.
func (s patchSite) patchReplica(t *testing.T, replica *cyrus.Node, load *mailuser.Load) {
	const heading = "Patch a backend and its replica"
	s.take(t, heading) // the reboot
	noError(t, replica.Stop())
	load.Await(t)
	noError(t, replica.Start())
	s.awaitProtected(t, heading)

	t.Log(must[string](t)(s.run(t, s.at, s.take(t, heading))))
	load.Await(t)
}

func (s patchSite) patchNodes(t *testing.T, heading string, nodes []string, load *mailuser.Load) {
	s.take(t, heading) // the reboot
	wait := s.take(t, heading)
	for _, id := range nodes {
		noError(t, s.Stop(id))
		noError(t, s.Start(id))
		t.Log(wait, must[string](t)(s.run(t, id, wait)))
		load.Await(t)
	}
}
