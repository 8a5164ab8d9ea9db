//go:build cyrus || sim

package operations

import (
	"fmt"
	"os"
	"slices"
	"strings"
	"time"

	"murder/cluster/admin"
)

// finalLimit is how long the site may take to recover at the end, and stuckLimit how long it may make no progress.
const finalLimit, stuckLimit = 3 * time.Minute, 30 * time.Second

// outcome is the result of a script.
type outcome struct {
	failure  *failure // nil if all invariants held
	ran      int      // steps
	account  string
	finalMap []string // of a script that has passed
}

// runOn plays a script on a new site.
func runOn(p platform, sc script) outcome {
	if sc.unattended() {
		return runUnattended(p, sc)
	}

	ran := 0
	var finalMap []string
	o := withSiteOn(p, sc.config, func(s *site) {
		s.check()
		for _, st := range sc.steps {
			ran++
			fmt.Fprintf(&s.log, "%6.1f %s\n", time.Since(s.began).Seconds(), st)
			s.doWithCrash(st)
			s.check()
		}
		s.finish()
		s.restoreAll()
		finalMap = s.usersFolders()
	})
	o.ran, o.finalMap = ran, finalMap
	return o
}

// usersFolders returns the map's records, apart from those of deleted folders, of Sieve scripts and of begin-changes.
func (s *site) usersFolders() (lines []string) {
	for name, r := range s.records() {
		if !strings.Contains(name, "DELETED.") && !strings.HasSuffix(name, ".#sieve") && !objectName.MatchString(name) {
			lines = append(lines, fmt.Sprint(name, " ", r.state, " ", r.server))
		}
	}
	slices.Sort(lines)
	return lines
}

// withSiteOn starts a site, and removes it when use has returned or failed.
func withSiteOn(p platform, c config, use func(*site)) (o outcome) {
	s := &site{config: c, platform: p, began: time.Now(), retries: map[string]int{}, locked: map[string]bool{},
		faults: map[string]step{}, commandLimit: stepLimit, mail: mail{people: map[string]*person{}, uids: map[uid]*message{}}}
	defer s.close()
	defer func() {
		if r := recover(); r != nil {
			var ok bool
			if o.failure, ok = r.(*failure); !ok {
				panic(r)
			}
			if os.Getenv("MURDER_KEEP") != "" {
				s.note(p.logs(3000))
			} else if o.failure.kind == brokenTest || o.failure.kind == stopped {
				s.note(p.logs(15))
			}
		}
		o.account = s.log.String()
	}()
	s.start()
	use(s)
	return o
}

// check tests the invariants that hold at all times.
func (s *site) check() {
	s.checkClaims() // first, before the replica can catch up
	s.checkMove()
	s.checkDisks()
	s.checkRestoreCounters()
	s.reviewGuarantees()
	blocked := s.blocked()
	for _, p := range s.everyone() {
		if !blocked[p.name] {
			s.look(p, len(blocked) > 0)
		}
	}
}

// do runs a step, unless it names a user or server that does not exist.
func (s *site) do(st step) {
	s.reviewRecovery(st)
	s.reviewObjects(st)
	if verbs[st[0]] == 0 {
		s.doGlobal(st[0])
	} else if slices.Contains(hostFaults, st[0]) {
		s.inject(st)
	} else if st[0] == "crash-at" {
		s.crashAt(st[1])
	} else if st[0] == "restore-mail" {
		s.restoreMail(st[1])
	} else if st[0] == "create-user" {
		s.createUser(st[1], s.server(st[2]))
	} else if n := s.server(st[1]); n != nil {
		s.doOnServer(st, n)
	} else if p := s.people[st[1]]; p != nil {
		s.doOnUser(st, p)
	}
}

func (s *site) doGlobal(verb string) {
	switch verb {
	case "check":
		s.operate("backend", "check")
	case "doctor":
		s.doctor()
	case "advice": // of the last command, and of failed moves
		s.follow(append(s.advice, s.adviceOnMoves()...))
	case "fill-history":
		s.fillHistory()
	case "backup":
		s.backUp()
	case "save-map":
		s.saveMap()
	case "restore-map":
		s.restoreMap()
	case "restart-coordinator":
		s.restartCoordinator()
	case "repair-hosts":
		s.repairHosts()
	case "repair-cyrus":
		for _, n := range s.servers {
			s.repairCyrus(n)
		}
	case "wait":
		limit := stepLimit
		if slices.ContainsFunc(s.servers, func(n *server) bool { return !n.up() || n.stalled }) { // the work may wait for it
			limit /= 3
		}
		await(limit, s.idle)
	case "pause": // the leader's periodic tasks see this state
		time.Sleep(stepLimit)
	case "wait-cleanup":
		await(2*keep+time.Second, s.cleanedUp)
	}
}

func (s *site) doOnServer(st step, n *server) {
	switch st[0] {
	case "expire": // the nightly job, after the retention time
		if n.up() {
			s.expired = true
			s.tool(n, "cyr_expire", "-E", "0", "-D", "0", "-X", "0")
		}
	case "sync-all": // as from cron
		if n.up() && n.replicates {
			s.tool(n, "sync_client", "-L", "-A")
		}
	case "drain":
		s.operate("backend", "drain", n.Server, "--detach")
	case "fail-over":
		s.failOver(n)
	case "switch-over":
		s.changeRoles(n, "backend", "switch-over", n.Server)
	case "return":
		s.returnServer(n)
	case "return-discard":
		s.returnServer(n, "--discard")
	case "replica-set":
		if replica := s.server(st[2]); replica != nil {
			s.setReplica(n, replica)
		}
	case "replica-remove":
		if removed := s.removeReplica(n); removed && s.config.is("replication", "direct") {
			s.endReplication(n)
		}
	case "replica-release":
		s.removeReplica(n)
	case "end-replication":
		if _, replica := s.role(n); replica == nil {
			s.endReplication(n)
		}
	case "remove-and-add":
		s.removeAndAdd(n)
	case "begin-changes":
		s.beginChanges(n)
	case "end-changes":
		s.endChanges(n, st[2])
	case "kill":
		s.kill(n)
	case "hang":
		s.hang(n)
	case "boot":
		s.boot(n)
	case "break-log":
		s.breakLog(n)
	case "mute-lmtpd":
		s.muteLMTP(n)
	case "refuse-shared":
		s.refuseShared(n)
	case "kill-midway":
		s.killMidway(n)
	case "await-protected":
		s.awaitRecovery(n)
	case "stop-replication":
		s.expectRecovery(n)
		s.catchUp(n, catchUpLimit)
		n.endSync()
		n.stalled = n.replicates
	case "start-replication":
		n.stalled = false
		n.startSync()
		s.catchUp(n, catchUpLimit)
	case "await-one-problem":
		s.awaitOneProblem(n)
	case "await-replica":
		s.awaitReplica(n)
	case "snapshot":
		s.takeSnapshot(n)
	case "restore-disk":
		s.restoreDisk(n, backupAge)
	case "restore-at-once":
		s.restoreDisk(n, 0)
	case "replace-spool":
		s.replaceSpool(n)
	case "lose-disk":
		s.loseDisk(n)
	}
}

func (s *site) doOnUser(st step, p *person) {
	last, blocked := st[len(st)-1], s.blocked()[p.name]
	inSession := func(do func(session, *person, string)) { s.as(p, func(c session) { do(c, p, last) }) }
	kind, name := s.moveTarget(p)
	patience := stepLimit
	if blocked {
		patience = time.Second
	}

	switch verb := st[0]; {
	case verb == "deliver":
		s.deliver(p, patience)
	case verb == "resend":
		s.resend(p, patience)
	case verb == "flood":
		s.flood(p, patience)
	case verb == "refuse":
		s.refuse(p, last)
	case verb == "move":
		s.watchMove(p, s.server(last))
		s.operate("move", kind, name, "--to", last+".rig.test", "--detach")
	case verb == "move-slowly":
		s.watchMove(p, s.server(last))
		s.operate("move", kind, name, "--to", last+".rig.test", "--detach", "--rate", "10kB/s")
	case verb == "undo":
		s.operate("move", "undo", name, "--detach")
	case verb == "abort":
		s.abort(p)
	case verb == "discard":
		s.operate("mailbox", "delete-copy", s.internalName(p.name), "--at", last+".rig.test")
	case verb == "lock", verb == "unlock":
		s.lock(p.name, verb)
	case verb == "undelete":
		s.operate("mailbox", "undelete", s.internalName(p.name)+"."+last)
	case blocked:
	case verb == "append":
		inSession(func(c session, p *person, folder string) { s.appendTo(c, p, folder) })
	case verb == "copy-many":
		inSession(s.copyMany)
	case verb == "expunge":
		inSession(s.expunge)
	case verb == "rename-folder":
		inSession(s.renameFolder)
	case verb == "delete-folder":
		inSession(s.deleteFolder)
	case verb == "grant", verb == "revoke":
		inSession(func(c session, p *person, reader string) { s.setRight(c, p, reader, verb == "grant") })
	case verb == "delete-user":
		s.deleteUser(p)
	case verb == "rename-user":
		s.renameUser(p, last)
	}
}

// finish repairs the faults, and follows doctor's advice until the site is clean.
func (s *site) finish() {
	fmt.Fprintf(&s.log, "%6.1f the end: repairs\n", time.Since(s.began).Seconds())
	s.repairHosts()
	for name := range s.locked {
		s.lock(name, "unlock")
	}
	s.recoverUnaided()

	patience := stuckLimit
	if s.config.synchronous() { // the leader backs off
		patience = recoveryLimit
	}
	var last failure
	began := time.Now()
	for before, changed, round := "", began, 0; round < 4 || time.Since(changed) < patience && time.Since(began) < finalLimit; round++ {
		time.Sleep(time.Duration(min(round, 3)) * time.Second)
		s.repair()
		if round == 3 {
			began = began.Add(s.awaitExpiry())
			changed = time.Now()
		}
		await(stepLimit/3, s.idle)
		s.checkClaims()
		s.checkRestoreCounters()
		setAside := s.setAside // a failover in this round has had no return yet, and the map may still lack its copies
		problems := s.doctor()
		s.undeleteMissed(setAside)
		s.checkDisks()
		if last = s.unseen(); len(problems) > 0 {
			last = failure{unhealthy, strings.Join(problems, "\n")}
		} else if last.kind == "" && !s.idle() {
			last = failure{unhealthy, "a move or failover does not finish"}
		} else if last.kind == "" && slices.ContainsFunc(s.servers, s.lags) {
			last = failure{unhealthy, "replication does not catch up"}
		} else if last.kind == "" && slices.ContainsFunc(s.pairs(), pair.awaitsProtection) {
			last = failure{unhealthy, "a synchronous pair is not protected, and doctor finds no problem"}
		} else if last.kind == "" {
			await(2*keep+time.Second, s.cleanedUp)
			s.checkClaims()
			s.checkDisks()
			return
		}
		if text := last.Error(); text != before {
			before, changed = text, time.Now()
			s.operate("backend", "check")
		}
	}
	s.noteOpenMoves()
	fail(last.kind, last.detail)
}

// awaitExpiry waits for the reservations of a coordinator that was restarted while Cyrus created a mailbox.
func (s *site) awaitExpiry() (waited time.Duration) {
	const leaseLimit = 4 * time.Minute
	began := time.Now()
	for time.Since(began) < leaseLimit {
		list, _ := query[[]admin.Reservation](s, "mailbox", "reservations") // doctor reports a failure
		if !slices.ContainsFunc(list, func(r admin.Reservation) bool { return !r.Transfer }) {
			break
		}
		time.Sleep(stepLimit / 3)
	}
	return time.Since(began)
}

// repair boots all servers and resumes replication. A backend that has lost its disk waits for its replica to take over.
func (s *site) repair() {
	for _, n := range s.servers {
		n.stalled = false
		if !n.up() {
			if _, replica := s.role(n); replica == nil || !n.lostData || !s.hasMore(replica, n) {
				s.boot(n)
			}
		} else if n.pushDue {
			s.push(n)
		}
		n.startSync()
	}
	for _, n := range s.servers {
		s.catchUp(n, catchUpLimit)
	}
}

// unseen sends everyone a message, and reports who does not get it or does not see all their mail.
func (s *site) unseen() failure {
	for _, p := range s.everyone() {
		if !s.deliver(p, stepLimit) {
			return failure{hidden, "mail for " + p.name + " is deferred"}
		}
		if missing := s.misses(p); len(missing) > 0 {
			return failure{hidden, fmt.Sprint(p.name, " does not see ", missing)}
		}
	}
	return failure{}
}

// misses returns the messages that a user should see, and does not.
func (s *site) misses(p *person) []*message {
	seen := s.look(p, false)
	return slices.DeleteFunc(slices.Clone(s.messages), func(m *message) bool { return m.owner != p || m.promise != visible || seen[m.id] })
}
