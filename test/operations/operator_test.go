//go:build cyrus || sim

package operations

import (
	"fmt"
	"regexp"
	"slices"
	"strings"

	"murder/cluster/moves/move"
	"murder/test/cyrus"
)

// operate runs a command as an operator does: first for the plan, and then with --yes. It remembers the advice of a failure.
func (s *site) operate(args ...string) bool {
	_, _, ok := s.operateWithOutput(args...)
	return ok
}

func (s *site) mustOperate(args ...string) {
	if ok := s.operate(args...); !ok {
		fail(brokenTest, "murderctl "+strings.Join(args, " ")+" has failed")
	}
}

// keptProcedure matches the steps that a return prints for one user. They work only as a whole, so they are no list of advice
// to choose from. The operator carries them out when doctor reports that user: see replaceEmptied.
var keptProcedure = regexp.MustCompile(`(?m)^(\S.* stays on .*\n)(  .*\n)+`)

func (s *site) operateWithOutput(args ...string) (out, messages string, ok bool) {
	out, messages, ok = s.murderctl(args...)
	if !ok && strings.Contains(messages, "repeat with --yes") {
		args = append(args, "--yes")
		out, messages, ok = s.murderctl(args...)
	}
	shown := messages + out
	if slices.Contains(args, "check") || ok && slices.Contains(args, "set") { // long, and doctor repeats what matters
		shown = ""
	}
	s.note(fmt.Sprintf("$ murderctl %s\n%.1500s", strings.Join(args, " "), shown))
	s.noteSetAside(shown)
	if s.advice = nil; !ok {
		s.advice = recommended(keptProcedure.ReplaceAllString(messages, "$1"))
	}
	return out, messages, ok
}

// follow runs recommended commands, and those that their errors recommend.
func (s *site) follow(list []advice) {
	var tried [][]string
	for len(list) > 0 && len(tried) < 20 {
		a := list[0]
		if list = list[1:]; !slices.ContainsFunc(tried, func(args []string) bool { return slices.Equal(args, a.args) }) {
			tried, s.advice = append(tried, a.args), nil
			s.followOne(a)
			list = append(s.advice, list...)
		}
	}
	s.advice = nil
}

// followOne supplies the operator's judgment: what the placeholders stand for, and whether a condition holds. The operator
// knows which machines are down and which have lost data, and can look at the backends.
func (s *site) followOne(a advice) {
	var n *server
	if i := slices.IndexFunc(a.args, func(word string) bool { return s.server(word) != nil }); i >= 0 {
		n = s.server(a.args[i])
	}
	switch {
	case a.is("backend", "resync") && n != nil: // it would use ssh
		s.push(n)
	case a.is("backend", "resync"):
		for _, n := range s.servers {
			s.push(n)
		}
	case a.is("backend", "fail-over") && n != nil:
		if !n.up() || n.lostData || s.spoolState(n) == cyrus.SpoolGone || !a.conditional {
			s.stopAndFailOver(n)
		}
	case slices.Contains(a.args, "--spool-lost") && n != nil && !n.newSpool:
	case a.is("backend", "return") && n != nil:
		s.returnServer(n, a.args[3:]...)
	case a.is("backend", "forget") && n != nil: // even "if its disks are lost": the command must keep what a fenced backend has
		s.forget(n, a.args)
	case a.is("backend", "remove") && a.conditional: // "if its disks are lost": here they are replaced, and it returns
	case a.is("backend", "add") && n != nil:
		s.add(n)
	case a.is("backend", "replica", "set") && n != nil && len(a.args) == 6 && s.server(a.args[5]) != nil:
		s.setReplica(n, s.server(a.args[5]))
	case a.is("mailbox", "remove-record"), a.is("mailbox", "resolve") && slices.Contains(a.args, "--deleted"):
		if s.allUp() && s.bestHolder(a.args[2]) == nil {
			s.operate(a.args...)
		}
	case a.is("mailbox", "delete-copy") && n != nil:
		if _, messages, _ := s.operateWithOutput(a.args...); strings.Contains(messages, "were found only at") {
			s.settleKeptCopy(n, inboxName.FindString(a.args[2]))
		} else if strings.Contains(messages, "from an interrupted cleanup") && s.anyLostData() { // the move's target, meanwhile
			s.checkAndDiscard(n, inboxName.FindString(a.args[2]))
		}
	case a.is("mailbox", "restore-record"):
		if s.bestHolder(a.args[2]) != nil {
			s.operate(a.args...)
		}
	case slices.Contains(a.args, "SERVER"):
		holder := s.bestHolder(a.args[2])
		if r := s.records()[a.args[2]]; holder == nil && r.state == "missing" { // the claimant has lost it too
			holder = s.server(r.server)
		}
		if holder != nil && s.allUp() {
			args := slices.Clone(a.args)
			args[slices.Index(args, "SERVER")] = holder.Server
			_, messages, _ := s.operateWithOutput(args...)
			overwrites := strings.Contains(messages, "replication would overwrite")
			if overwrites {
				s.saveOldFiles(holder, inboxName.FindString(args[2]))
			}
			if strings.Contains(messages, "may be an earlier owner's") {
				s.checkOwner(holder, args)
			} else if overwrites || strings.Contains(messages, "may have been revoked") {
				s.acceptRights(messages)
				s.operate(append(args, "--force")...)
			}
		}
	default:
		s.operate(a.args...)
	}
}

// saveOldFiles stands for the operator's copy of the files on a server's replica, which no user could see.
func (s *site) saveOldFiles(n *server, inbox string) {
	_, replica := s.role(n)
	for _, m := range s.onlyOn(replica) {
		if m.promise == stored && s.internalName(m.owner.name) == inbox {
			m.promise = none
		}
	}
}

// settleKeptCopy follows "Messages were found only in the copy" in docs/runbooks/conflicts.md. Only a loss of data excuses work
// by hand. A replica's copy is discarded if its users miss nothing.
func (s *site) settleKeptCopy(n *server, inbox string) {
	home := s.server(s.records()[inbox].server)
	if home == nil {
		return
	}

	isFormerReplica := func(p pair) bool { return p.State == "active" && p.Replica == n.Server && p.Backend != home.Server }
	stale := slices.ContainsFunc(s.pairs(), isFormerReplica)
	if home.lostData {
		s.copyByHand(n, inbox)
	}
	if stale {
		s.checkAndDiscard(n, inbox)
	}
}

func (s *site) copyByHand(n *server, inbox string) {
	for _, m := range s.onlyOn(n) {
		if m.promise == visible && s.internalName(m.owner.name) == inbox {
			s.as(m.owner, func(c session) {
				target, _ := s.names(c, m.owner, "INBOX")
				c.change(fmt.Sprintf("APPEND %s {%d+}\r\n%s", target, len(m.text), m.text))
			})
		}
	}
}

// checkOwner looks at the mail in the copy that a resolve would choose. It forces that, or discards an earlier owner's copy.
func (s *site) checkOwner(n *server, resolve []string) {
	inbox, disk := inboxName.FindString(resolve[2]), n.onDisk()
	if slices.ContainsFunc(s.messages, func(m *message) bool {
		return disk[m.id] && s.internalName(m.owner.name) == inbox && s.people[m.owner.name] != m.owner
	}) {
		s.checkAndDiscard(n, inbox)
	} else {
		s.operate(append(resolve, "--force")...)
	}
}

// acceptRights counts the rights as granted that a refusal names. The operator has been told, and may be slow to revoke them.
func (s *site) acceptRights(refusal string) {
	for _, p := range s.people {
		_, ids, _ := strings.Cut(refusal, s.internalName(p.name)+"."+sharedFolder+" (")
		ids, _, _ = strings.Cut(ids, ")")
		for _, reader := range userNames {
			if slices.Contains(strings.Split(ids, ", "), s.address(reader)) {
				p.readers[reader] = true
			}
		}
	}
}

func (s *site) allUp() bool {
	return !slices.ContainsFunc(s.servers, func(n *server) bool { return !n.up() })
}

// bestHolder returns the server in use that has a mailbox, and most of its owner's mail. Among equals it is the one that
// the map names for the inbox.
func (s *site) bestHolder(mailbox string) (best *server) {
	most, records := -1, s.records()
	home := records[mailbox].server
	for _, name := range ownerNames {
		if root := s.internalName(name); name != sharedRoot && strings.HasPrefix(mailbox, root+".") {
			home = records[root].server
		}
	}
	for _, n := range s.servers {
		if count := s.holds(n, mailbox); count >= 0 && (count > most || count == most && n.Server == home) && s.inUse(n) {
			best, most = n, count
		}
	}
	return best
}

// onlyDeletedAreMissing reports whether all missing mailboxes of a server are those of deleted users. With delete_mode: immediate,
// Cyrus leaves an inbox's record, and the cluster removes it only if it can ask the backend at that time.
func (s *site) onlyDeletedAreMissing(n *server, records map[string]record) (some bool) {
	for name, r := range records {
		if r != (record{"missing", n.Server}) {
			continue
		}
		isOwner := func(p *person) bool { return s.internalName(p.name) == inboxName.FindString(name) }
		if slices.ContainsFunc(s.everyone(), isOwner) {
			return false
		}
		some = true
	}
	return some && s.config.is("delete", "immediate")
}

// forget gives up the missing mailboxes if the operator knows why they are gone, unless another server still has some of them.
func (s *site) forget(n *server, args []string) {
	before := s.records()
	explained := s.anyLostData() || s.mapRestored || s.onlyDeletedAreMissing(n, before)
	if failedOver, replica := s.role(n); !explained || !n.up() || !failedOver && replica != nil && s.hasMore(replica, n) {
		return
	}
	for name, r := range before {
		if r.state == "missing" && r.server == n.Server && (!s.allUp() || s.bestHolder(name) != nil) {
			return
		}
	}
	s.giveUp(n, args, before)
}

func (s *site) giveUp(n *server, forget []string, before map[string]record) {
	s.operate(forget...)
	s.undeleteSetAside(n, before, s.records())
	after := s.records()
	for name, p := range s.people {
		if inbox := s.internalName(name); before[inbox].server == n.Server && after[inbox] == (record{}) {
			s.note(name + " is given up")
			delete(s.people, name)
			for _, m := range s.messages {
				switch {
				case m.owner != p:
				case after[s.unitOf(before, m)] != record{}: // a shared mailbox on another backend stays
					m.excused[name] = true
				case m.promise == visible:
					fail(hidden, fmt.Sprint("doctor had the operator give up ", m))
				}
			}
			s.lower(p, none)
		}
	}
}

// undeleteSetAside follows the advice of forget for users who miss some mail.
func (s *site) undeleteSetAside(n *server, before, after map[string]record) {
	if failedOver, _ := s.role(n); !failedOver {
		return
	}
	for name, r := range before {
		for _, p := range s.everyone() {
			inbox := s.internalName(p.name)
			switch {
			case r.server != n.Server || after[name] != (record{}):
			case name == inbox && slices.ContainsFunc(s.messages, func(m *message) bool { return m.owner == p && m.promise == visible }):
				s.operate("backend", "check")
				s.undeleteUser(p)
			case after[inbox].state == "active" && strings.HasPrefix(name, inbox+".") && len(s.misses(p)) > 0:
				s.operate("backend", "check")
				s.operate("mailbox", "undelete", name)
			}
		}
	}
}

func (s *site) anyLostData() bool {
	return slices.ContainsFunc(s.servers, func(n *server) bool { return n.lostData })
}

// hasMore reports whether one server has a message that must stay visible, and that the other lacks.
func (s *site) hasMore(one, other *server) bool {
	has, lacks := one.onDisk(), other.onDisk()
	records := s.records()
	return slices.ContainsFunc(s.messages, func(m *message) bool {
		return m.promise == visible && has[m.id] && !lacks[m.id] && records[s.unitOf(records, m)].server == other.Server
	})
}

// adviceOnMoves returns what murderctl move show recommends for the moves that have failed.
func (s *site) adviceOnMoves() (list []advice) {
	plans, _ := query[[]move.PlanStatus](s, "move", "status") // doctor reports a coordinator that does not respond
	for _, p := range plans {
		if p.Failed == 0 {
			continue
		}
		p, _ = query[move.PlanStatus](s, "move", "status", fmt.Sprint(p.ID))
		for _, m := range p.Moves {
			if m.Next == "" {
				continue
			}
			s.note(fmt.Sprintf("move %s of %s: %s -> %s", m.ID, m.Name, m.Error, m.Next))
			if s.retries[m.ID]++; s.retries[m.ID] > 2 { // the operator gives up
				list = append(list, advice{args: []string{"move", "abort", m.ID}})
				continue
			}
			m.Next = strings.TrimSuffix(m.Next, " --sync-log-cleared") // this operator has cleared no log
			specific := recommended(m.Error)
			if list = append(list, specific...); !slices.ContainsFunc(specific, func(a advice) bool { return a.is("move", "retry") }) {
				list = append(list, recommended(m.Next)...) // a second retry would undo the flags of the first
			}
		}
	}
	return list
}

func (s *site) noteOpenMoves() {
	plans, _ := query[[]move.PlanStatus](s, "move", "status") // only for the account
	for _, p := range plans {
		if !p.Finished() {
			s.operate("move", "status", fmt.Sprint(p.ID))
		}
	}
}

// idle reports whether no move, failover or return is running.
func (s *site) idle() bool {
	plans, err := query[[]move.PlanStatus](s, "move", "status")
	return err == nil && !slices.ContainsFunc(plans, func(p move.PlanStatus) bool { return !p.Finished() }) &&
		!slices.ContainsFunc(s.pairs(), func(p pair) bool { return p.Job != nil && !p.Job.Finished })
}

func (s *site) abort(p *person) {
	_, name := s.moveTarget(p)
	if m, err := query[move.Status](s, "move", "show", name); err == nil && m.ID != "" {
		s.operate("move", "abort", m.ID)
	}
}

// stopAndFailOver starts the server again if the failover is refused.
func (s *site) stopAndFailOver(n *server) {
	wasUp := n.up()
	s.kill(n)
	_, refusal, _ := s.murderctl("backend", "fail-over", n.Server, "--is-off")
	if n.lostData && strings.Contains(refusal, "with empty directories") {
		s.boot(n)
		s.operate("backend", "reconcile", n.Server)
		s.kill(n)
	}
	if strings.Contains(refusal, "if you never reuse names") && (wasUp || n.lostData) && !s.reuseForgotten { // no repair would bring it back
		s.failOver(n, "--force")
	} else {
		s.failOver(n)
	}
	if failedOver, _ := s.role(n); wasUp && !failedOver {
		s.boot(n)
	}
}

// hasReusedNames reports whether a user has the name of an earlier one who had mail.
func (s *site) hasReusedNames() bool {
	return slices.ContainsFunc(s.messages, func(m *message) bool {
		return slices.ContainsFunc(append([]string{m.owner.name}, m.owner.former...), func(name string) bool {
			return s.people[name] != nil && s.people[name] != m.owner
		})
	})
}

func (s *site) failOver(n *server, flags ...string) {
	args := append([]string{"backend", "fail-over", n.Server, "--is-off"}, flags...)
	if n.hung || s.keepsWaiting(n) && s.config.is("replication", "direct") { // --is-off must be true
		s.kill(n)
	}
	if line := s.pairOf(n); line.synchronous() {
		s.failOverSynchronous(n, line, args)
		return
	}
	s.forgetObjects(n)
	s.changeRoles(n, args...)
}

func (s *site) returnServer(n *server, flags ...string) {
	if !n.up() {
		flags = append(slices.Clone(flags), "--detach")
	}
	args := append([]string{"backend", "return", n.Server}, flags...)
	out, messages, _ := s.operateWithOutput(args...)
	if n.newSpool && n.up() && strings.Contains(out+messages, " reconstruct there") {
		s.tool(n, "reconstruct")
	}
	if strings.Contains(messages, "cannot be renamed back") && s.allUp() {
		s.withoutConversations(func() { s.operate(args...) })
	}
}

// withoutConversations follows the manual's advice for a copy that cannot be renamed back.
func (s *site) withoutConversations(run func()) {
	set := func(from, to string) {
		for _, n := range s.servers {
			if i := slices.Index(n.conf, "conversations: "+from); i >= 0 {
				n.conf[i] = "conversations: " + to
				s.configure(n)
			}
		}
	}
	set("yes", "no")
	run()
	set("no", "yes")
	records := s.records()
	for name := range s.people {
		if home := s.server(records[s.internalName(name)].server); home != nil && name != sharedRoot {
			s.tool(home, "ctl_conversationsdb", "-R", s.address(name))
		}
	}
}

// add registers a server again. It keeps its address, and a MUPDATE login that is in the nodes' files.
func (s *site) add(n *server) {
	if !s.config.hasHosts() {
		s.operate("backend", "add", n.Server, "--host", n.Host, "--tls", "none")
	} else if err := s.register(n); err != nil {
		s.note(err.Error())
	}
}

// setReplica declares a replica, sets up the replication, and copies the existing users.
func (s *site) setReplica(n, replica *server) bool {
	if !n.up() || !replica.up() {
		return false
	}
	printed, _, ok := s.operateWithOutput("backend", "replica", "set", n.Server, "--on", replica.Server)
	if !ok {
		return false
	}
	if strings.Contains(printed, "gets the mode prefer") { // scripts choose the mode and the automatic failover
		s.operate("backend", "replica", "sync", n.Server, "off")
	}
	if strings.Contains(printed, "fails over automatically") {
		s.operate("backend", "replica", "auto", n.Server, "--off")
	}
	if _, lines, relayed := strings.Cut(printed, "# imapd.conf\n"); relayed && s.config.is("replication", "relay") {
		lines, _, _ = strings.Cut(lines, "# cyrus.conf")
		// The replica is first: its reload would close the connection of the backend's sync_client, which notices that only
		// with its next log entry (sync_client.c, do_daemon_work).
		for _, n := range []*server{replica, n} {
			n.relayed, n.printed = true, printed
			s.applySysctl(n)
			s.replicate(n, lines)
		}
	} else { // also with a release that has no relay
		s.replicate(n, "sync_log: yes", "sync_host: "+replica.Server, "sync_authname: cyrus", "sync_password: "+password,
			"force_sasl_client_mech: PLAIN", "sync_repeat_interval: 0", "sync_reconnect_maxwait: 1")
	}
	s.tool(n, "sync_client", "-L", "-A")
	if s.config.synchronous() {
		s.operate("backend", "replica", "sync", n.Server, s.config.get("sync"))
	}
	return true
}

func (s *site) replicate(n *server, imapdConf ...string) {
	n.endSync()
	n.replicates, n.syncConf = true, imapdConf
	s.configure(n)
	n.startSync()
}

func (s *site) removeReplica(n *server) (removed bool) {
	_, replica := s.role(n)
	if removed = replica != nil && s.operate("backend", "replica", "remove", n.Server); !removed {
		return false
	}

	for _, m := range s.onlyOn(replica) { // the operator has given up the failover that would have shown them
		m.promise = min(m.promise, stored)
	}
	s.operate("backend", "uncordon", replica.Server)
	return true
}

// removeAndAdd keeps the data of a server that has failed over. A replica is erased in between, because the plan asks for that.
func (s *site) removeAndAdd(n *server) {
	failedOver, _ := s.role(n)
	wasUp := n.up()
	out, messages, ok := s.operateWithOutput("backend", "remove", n.Server)
	if !ok {
		return
	}
	for _, m := range s.onlyOn(n) { // the operator has not waited for backend return
		m.promise = min(m.promise, stored)
	}
	if failedOver && s.config.is("replication", "direct") {
		s.endReplication(n)
	}
	if !failedOver && strings.Contains(messages+out, "never start it with its old data") {
		s.loseDisk(n)
	}
	if s.add(n); wasUp {
		s.boot(n)
		s.push(n)
	}
}

func (s *site) lock(name, verb string) {
	args := []string{"user", verb, s.address(name)}
	if verb == "lock" {
		args = append(args, "--reason", "test")
	}
	if s.operate(args...) {
		s.locked[name] = true
	}
}

// cleanedUp reports whether no move still keeps files on its source.
func (s *site) cleanedUp() bool {
	plans, err := query[[]move.PlanStatus](s, "move", "status")
	return err == nil && !slices.ContainsFunc(plans, func(p move.PlanStatus) bool { return p.Leftovers > 0 })
}

func (s *site) notCleaning() bool {
	plans, err := query[[]move.PlanStatus](s, "move", "status")
	return err == nil && !slices.ContainsFunc(plans, func(p move.PlanStatus) bool { return p.Cleaning > 0 })
}

// onlyOn returns the messages that a server has, and their owner's backend lacks.
func (s *site) onlyOn(n *server) (list []*message) {
	records, disks := s.records(), map[string]map[string]bool{}
	for _, other := range s.servers {
		disks[other.Server] = other.onDisk()
	}
	for _, m := range s.messages {
		if home := records[s.unitOf(records, m)].server; disks[n.Server][m.id] && (home == n.Server || !disks[home][m.id]) {
			list = append(list, m)
		}
	}
	return list
}

var (
	inboxName   = regexp.MustCompile(`([a-z.]+!)?(user\.[a-z]+|` + sharedRoot + `)`)
	frozenName  = regexp.MustCompile(`([a-z.]+!)?murder-moving-\w+`)
	deletedTree = regexp.MustCompile(`([a-z.]+!)?DELETED\.(user\.[a-z]+|` + sharedRoot + `)`)
)

// checkAndDiscard follows the advice to look at what a return has left, and then to discard it with --force. The operator
// does not if the server has mail that a user is still waiting for, except what has to be saved by hand.
func (s *site) checkAndDiscard(n *server, inbox string) {
	records := s.records()
	only := slices.DeleteFunc(s.onlyOn(n), func(m *message) bool { // without the mail of others who are served there
		name := s.unitOf(records, m)
		return name != inbox && records[name].server == n.Server
	})
	if slices.ContainsFunc(only, func(m *message) bool { return m.promise == visible && !m.owner.mixedUp }) {
		return
	}
	for _, m := range only {
		m.promise = none
	}
	limit := s.commandLimit
	s.commandLimit = finalLimit // it waits for a replica and a probe
	s.operate("mailbox", "delete-copy", inbox, "--at", n.Server, "--force")
	s.commandLimit = limit
	if len(s.advice) == 1 && (s.advice[0].is("move", "abort") || s.advice[0].is("mailbox", "remove-record")) {
		s.operate(s.advice[0].args...)
	}
}
