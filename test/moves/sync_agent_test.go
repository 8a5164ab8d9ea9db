//go:build cyrus

package moves

import (
	"fmt"
	"strings"
	"testing"
	"time"

	"murder/internal/cyrusconf"
	"murder/test/cyrus"
	"murder/test/kit/harness"
)

// useAgent sends a server's MUPDATE and replication through a new agent.
func (s modeSite) useAgent(t *testing.T, n *cyrus.Node, agent string) {
	t.Helper()
	listeners := fmt.Sprintf("[mupdate]\nlisten = [%q]\n[replication]\nlisten = [%q]\n", n.Addr(3906), n.Addr(2006))
	identity := fmt.Sprintf("[mupdate.identities.%s]\nrole = 'backend'\nservers = [%q]\npassword = 'labpass'\n", n.Name, n.Server)
	noError(t, s.Join(t.Context(), agent, "agent", n.Host, listeners+identity))
	s.ctl(t, "node", "backends", agent, n.Server)

	server := cyrusconf.Server{Replication: &cyrusconf.Replication{Host: n.Host}}
	server.MUPDATE.Name, server.MUPDATE.Password = n.Name, "labpass"
	noError(t, n.SetMupdate(n.Addr(3906)))
	noError(t, n.Extend(cyrusconf.RenderOptions(server.ReplicationOptions())+"\n", s.cyrusConf))
	noError(t, n.Restart())
}

// wantReason waits until doctor and the pair's status both have a text.
func (s modeSite) wantReason(t *testing.T, text string) {
	t.Helper()
	s.wantDoctor(t, text)
	pairAwait(t, "the pair's reason", func() error {
		reason := bulkSite{relaySite: s.relaySite}.pairStatus(t).UnprotectedReason
		return pairCheck(strings.Contains(reason, text), reason)
	})
}

func TestSyncWhileAnAgentHangs(t *testing.T) {
	t.Parallel()
	requireBarriers(t)
	s := modeSite{startRelaySite(t, harness.Options{Coordinators: 1, Frontends: 1}, cyrus.Options{NoPush: true, Users: []string{"jane"}})}
	s.as(t, s.be1, "cyrus", "CREATE user.jane", "CREATE user.kim")
	s.useAgent(t, s.be1, "a1")
	s.useAgent(t, s.be2, "a2")
	s.awaitReplicated(t)
	s.ctl(t, "backend", "replica", "sync", s.be1.Server, "prefer")
	s.wantProtected(t, "agents")

	change := func(word string) error {
		_, err := s.viaFrontend(t, "jane", "SETACL INBOX "+word+" lr", fmt.Sprintf("SETMETADATA INBOX (/shared/comment %q)", word))
		return err
	}
	wantReplicated := func(word string) {
		t.Helper()
		s.awaitReplicated(t)
		wantText(t, s.as(t, s.be2, "jane", "GETACL INBOX"), word+" lr")
		wantText(t, s.as(t, s.be2, "jane", "GETMETADATA INBOX /shared/comment"), word)
	}

	// The replica needs no agent to store mail.
	noError(t, s.Pause("a2"))
	noError(t, change("first"))
	began, confirmed := time.Now(), s.writes(t, "replicated")
	s.deliver(t, "kim", "replica-agent", 250)
	t.Logf("the next delivery took %v", time.Since(began))
	if s.writes(t, "replicated") == confirmed {
		t.Error("it was acknowledged without the replica")
	}
	s.wantCopies(t, s.be2, "kim", "INBOX", 1, "replica-agent")
	wantReplicated("first")
	s.wantReason(t, "its replica's agent a2 does not respond")
	noError(t, s.Resume("a2"))
	s.wantProtected(t, "a2-resumed")

	// All replication passes the backend's agent.
	noError(t, s.Pause("a1"))
	changed := make(chan error, 1)
	go func() { changed <- change("second") }()
	s.deliver(t, "kim", "backend-agent", 250)
	s.wantReason(t, "its agent a1 does not respond")
	noError(t, s.Resume("a1"))
	if err := <-changed; err != nil { // it may have timed out
		noError(t, change("second"))
	}
	wantReplicated("second")
	s.wantProtected(t, "a1-resumed")
	s.wantCopies(t, s.be2, "kim", "INBOX", 1, "backend-agent")
}
