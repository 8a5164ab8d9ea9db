//go:build cyrus || sim

package operations

import (
	"fmt"
	"slices"
	"time"
)

// This file has the faults with which Cyrus stores mail but does not replicate it, and the recovery from them.

// recoveryLimit allows for the leader's longest pause between two attempts, which is 30 seconds, and for a busy machine.
const recoveryLimit = 90 * time.Second

// harmless are the steps after which a pair needs no operator to become protected again.
var harmless = []string{
	"deliver", "resend", "flood", "append", "copy-many", "expunge", "rename-folder", "grant", "revoke", "begin-changes", "end-changes",
	"break-log", "mute-lmtpd", "refuse", "refuse-shared", "stop-replication", "kill", "kill-midway", "hang",
	"repair-cyrus", "start-replication", "boot", "restart-coordinator", "await-protected", "wait", "wait-cleanup", "pause",
}

// reviewRecovery ends the expectations of expectRecovery at any other step.
func (s *site) reviewRecovery(st step) {
	for _, n := range s.servers {
		n.mustRecover = n.mustRecover && slices.Contains(harmless, st[0])
	}
}

// expectRecovery is called before a fault of a backend's replication. It returns the replica if the pair is synchronous.
func (s *site) expectRecovery(n *server) (replica *server) {
	if !s.config.synchronous() {
		return nil
	}
	line := s.pairOf(n)
	if !line.synchronous() {
		return nil
	}

	// A pair may still be protected although the leader has yet to see an earlier loss, or the end of a move.
	n.mustRecover = n.mustRecover || line.Protected && !s.anyLostData() && !s.mapRestored && s.idle()
	return s.server(line.Replica)
}

// awaitRecovery fails unless a pair becomes protected. It does not apply while a fault lasts, or if an operator may be needed.
func (s *site) awaitRecovery(n *server) {
	if !n.mustRecover {
		return
	}
	replica := s.server(s.pairOf(n).Replica)
	if replica == nil || n.stopSync == nil || n.muted || len(s.faults) > 0 {
		return
	}
	if !n.up() || !replica.up() || n.locked() || replica.locked() {
		return
	}

	if !await(recoveryLimit, func() bool { return s.pairOf(n).Protected }) {
		fail(stillOut, fmt.Sprintf("%+v", s.pairOf(n)))
	}
	s.note(n.Name + " is protected")
	s.checkClaims()
}

// recoverUnaided repairs these faults at the end of a script, before the operator reads any advice.
func (s *site) recoverUnaided() {
	for _, n := range s.servers {
		s.repairCyrus(n)
	}
	if !slices.ContainsFunc(s.servers, func(n *server) bool { return n.mustRecover }) {
		return
	}

	s.repair()
	for _, n := range s.servers {
		s.awaitRecovery(n)
	}
}

// breakLog keeps Cyrus from writing a backend's sync log, as a full configdirectory does.
func (s *site) breakLog(n *server) {
	if s.expectRecovery(n) == nil {
		return
	}

	s.catchUp(n, catchUpLimit)
	n.lockSyncLog()
}

// muteLMTP has a backend's lmtpd deliver without writing the sync log.
func (s *site) muteLMTP(n *server) {
	if n.up() && s.expectRecovery(n) != nil {
		s.setMuted(n, true)
	}
}

// setMuted also ends the running lmtpds, which the frontends would keep using with their old settings.
func (s *site) setMuted(n *server, muted bool) {
	n.muted = muted
	s.configure(n)
	if n.Running() {
		n.endLMTP(n.hung)
	}
}

// refuse has the replica refuse new mail in a user's folder, unless that is empty.
func (s *site) refuse(p *person, folder string) {
	home := s.home(p.name)
	replica := s.expectRecovery(home)
	if replica == nil {
		return
	}

	s.catchUp(home, catchUpLimit)
	files := replica.files()
	for _, m := range s.messages {
		if m.owner == p && m.folder == folder {
			replica.lockDirectories(files[m.id])
		}
	}
}

func (n *server) lockDirectories(dirs []string) {
	for _, dir := range dirs {
		n.lockDirectory(dir)
	}
}

// refuseShared has the replica refuse a message in a mailbox of no user, which sync_client retries in another way. This
// step is a whole incident: it repairs the fault, and deletes the mailbox.
func (s *site) refuseShared(n *server) {
	replica := s.expectRecovery(n)
	if replica == nil || !s.pairOf(n).Protected || !n.mustRecover || n.stopSync == nil || len(s.faults) > 0 {
		return
	}

	// A frontend ends the session after a write that it cannot confirm, so each command gets its own.
	change := func(command string) (ok bool) {
		s.with(s.frontend("imap"), "cyrus", func(c session) { ok = c.change(command) })
		return ok
	}
	name := fmt.Sprint("board", len(s.messages))
	if !change("CREATE " + name + " " + n.Server + "!default") {
		return
	}
	change("SETACL " + name + " cyrus lrswipkxtecda")

	var acknowledged []*message
	for range 2 { // the first message shows which directory to lock
		for _, m := range acknowledged {
			replica.lockDirectories(replica.files()[m.id])
		}

		m, text := s.newMessage(&person{name: name}, name)
		for _, reader := range ownerNames { // in case the mailbox cannot be deleted
			m.excused[reader] = true
		}
		if change(fmt.Sprintf("APPEND %s {%d+}\r\n%s", name, len(text), text)) {
			s.note(m.String())
			acknowledged = append(acknowledged, m)
		}
		s.checkShared(n, replica, acknowledged)
	}

	s.repairCyrus(replica)
	s.awaitRecovery(n)
	s.checkShared(n, replica, acknowledged)

	change("DELETE " + name)
	s.catchUp(n, catchUpLimit)
}

// checkShared is acknowledge and checkClaims for the messages of refuseShared.
func (s *site) checkShared(n, replica *server, acknowledged []*message) {
	line := s.pairOf(n)
	switch missing := replica.lacks(acknowledged); {
	case len(missing) == 0:
	case line.Sync == "require":
		fail(early, fmt.Sprintf("%s is only on %s", missing, n.Name))
	case line.claim() != "":
		fail(untrue, fmt.Sprintf("%s of %s, but %s lacks %s", line.claim(), n.Name, replica.Name, missing))
	}
}

// killMidway resumes replication, and kills the backend as soon as its replica has begun to receive the backlog.
func (s *site) killMidway(n *server) {
	_, replica := s.role(n)
	if replica == nil || !n.up() {
		return
	}

	before := len(replica.files())
	n.stalled = false
	n.startSync()
	await(catchUpLimit, func() bool { return len(replica.files()) > before })

	n.endSync() // not s.kill, which lets the replica catch up
	n.Kill()
}

// repairCyrus ends the faults of break-log, mute-lmtpd and refuse on a server. It copies nothing.
func (s *site) repairCyrus(n *server) {
	n.unlock()
	if n.muted {
		s.setMuted(n, false)
	}
}
