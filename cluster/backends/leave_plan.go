package backends

import (
	"errors"
	"fmt"
	"slices"
	"strings"

	"murder/cluster/admin"
	"murder/fsm"
	"murder/internal/cyrusadmin"
	"murder/internal/cyrussync"
	"murder/internal/mbox"
)

// leavePlan is what a server would take with it, and what prevents that.
type leavePlan struct {
	admin.LeaveReport
	name    mbox.Server
	records []mbox.Entry
	roots   []mbox.Name // inboxes and shared mailboxes
	// unsearched are obstacles only to the removal of the records. Until then, no copy can enter the map.
	unsearched []string
}

func (p *leavePlan) refuse(format string, args ...any) {
	p.Obstacles = append(p.Obstacles, fmt.Sprintf(format, args...))
}

func planLeave(v *fsm.View, name mbox.Server) leavePlan {
	b, registered := v.Backend(name)
	p := leavePlan{name: name}
	p.Server, p.InCluster, p.Agents = string(name), registered || records(v, name) > 0, agentsOf(v, name)
	if !p.InCluster {
		p.Plan = fmt.Sprintf("%s is not a backend of this cluster", name)
		return p
	}

	if !b.Drain {
		p.refuse("It can still get new users: %s", admin.Suggest("backend cordon", name))
	}
	if err := CheckNoMoves(v, name); err != nil {
		p.refuse("Move %v", err)
	}
	p.checkPair(v)
	p.collectRecords(v)
	p.noteMovedAway(v)
	return p
}

// agentsOf returns a server's agents, and for how many backends each writes.
func agentsOf(v *fsm.View, name mbox.Server) map[string]int {
	agents := map[string]int{}
	for n := range v.Nodes {
		if slices.ContainsFunc(n.Backends(), func(s mbox.Server) bool { return v.CurrentName(s) == name }) {
			agents[n.ID] = len(n.Backends())
		}
	}
	return agents
}

// checkPair refuses both sides of a pair: a backend that left would be failed over, and its users would exist twice.
func (p *leavePlan) checkPair(v *fsm.View) {
	const endPair = "docs/guides/replicas.md#remove-a-replica"
	switch pair := v.Pair(p.name); {
	case pair.State == fsm.PairActive:
		p.refuse("It has the replica %s. End the pair (%s), and let that server leave first", pair.Partner, endPair)
	case pair.State == fsm.PairReplica:
		p.refuse("It is the replica of %s, which has the users. If they are to leave with it, run %s. Then end the pair (%s)",
			pair.Partner, admin.Suggest("backend switch-over", pair.Partner), endPair)
	case pair.Fenced():
		p.refuse("It has failed over, so it lacks the mail since then: %s", admin.Suggest("backend return", p.name, "--rejoin"))
	}

	for b := range v.RegisteredBackends {
		if v.Pair(b.Name).Replacement() == p.name {
			p.refuse("It has replaced %s, which may have mail that it lacks: %s. If that server is lost: %s",
				b.Name, admin.Suggest("backend return", b.Name, "--discard"), admin.Suggest("backend remove", b.Name))
		}
	}
}

func (p *leavePlan) collectRecords(v *fsm.View) {
	var inboxes, missing, inTransfer, split []mbox.Name
	v.Ascend("", func(e mbox.Entry) bool {
		here, root, live := e.Location.Server() == p.name, fsm.MoveRoot(e.Name), !v.InDeletedTree(e.Name)
		if inbox, exists := v.Get(root); exists && live && here != (inbox.Location.Server() == p.name) {
			split = append(split, e.Name)
		}
		if !here {
			return true
		}

		p.records = append(p.records, e)
		switch {
		case !live, cyrussync.IsTemporary(e.Name), cyrussync.IsProbe(e.Name):
		case e.Missing:
			missing = append(missing, e.Name)
		case e.Transfer:
			inTransfer = append(inTransfer, e.Name)
		case e.Name.IsInbox():
			inboxes, p.roots = append(inboxes, e.Name), append(p.roots, e.Name)
		case e.Name == root:
			p.roots = append(p.roots, e.Name)
		}
		return true
	})

	p.Mailboxes, p.Users = len(p.records), len(inboxes)
	p.Plan = fmt.Sprintf("%s leaves the cluster with %s and %s", p.name, admin.Count(p.Mailboxes, "mailbox"), admin.CountNames(inboxes, "user"))
	if len(missing) > 0 {
		p.refuse("It lacks %s: see docs/runbooks/conflicts.md#missing-mailboxes", admin.CountNames(missing, "mailbox"))
	}
	if len(inTransfer) > 0 {
		p.refuse("It is transferring %s: wait for that, or see murderctl doctor", admin.CountNames(inTransfer, "mailbox"))
	}
	if len(split) > 0 {
		p.Notes = append(p.Notes, "Users will lose access to "+admin.CountNames(split, "folder")+" whose inbox is on another server.")
	}
}

func (p *leavePlan) noteMovedAway(v *fsm.View) {
	var movedAway []mbox.Name
	for d := range v.Departures {
		if _, exists := v.Get(d.Name); exists && d.Server == p.name && d.Name.IsInbox() {
			movedAway = append(movedAway, d.Name)
		}
	}
	if len(movedAway) > 0 {
		p.Notes = append(p.Notes, "The cluster keeps "+admin.CountNames(movedAway, "user")+" who moved away from it.")
	}
}

// noteLocked names the users whom only the frontends keep out. Without -s, cyr_deny would also refuse their mail
// (Cyrus: lmtpd.c, verify_user).
func (p *leavePlan) noteLocked(v *fsm.View, ns mbox.Namespace) {
	var users []string
	for lock := range v.UserLocks {
		if inbox, exists := v.Get(ns.Inbox(mbox.UserID(lock.User))); exists && inbox.Location.Server() == p.name {
			users = append(users, admin.ShellWord(lock.User))
		}
	}
	if len(users) > 0 {
		p.Notes = append(p.Notes, fmt.Sprintf("Locked users can log in to %s directly. To prevent that, run there, with the service names of its cyrus.conf: "+
			"for user in %s; do %s; done", p.name, strings.Join(users, " "),
			admin.CyrusCommand("cyr_deny", `-s 'imap*,pop*,sieve*,http*,nntp*' -- "$user"`)))
	}
}

// isLeaving reports whether a joined server with mailboxes has lost its agent after a cordon, as in the first step.
// It then refuses the search, so two such servers would block each other permanently.
func isLeaving(v *fsm.View, server mbox.Server) bool {
	b, _ := v.Backend(server)
	return b.Drain && b.Login.Authname != "" && records(v, server) > 0 && len(agentsOf(v, server)) == 0
}

// addCopy takes the result of the search on another backend.
func (p *leavePlan) addCopy(v *fsm.View, server mbox.Server, found mbox.Name, err error) {
	switch {
	case found != "":
		p.refuse("%s has a copy of %s, which would get its mail afterwards. Let that server leave first, or delete each such copy: %s",
			server, found, admin.Suggest("mailbox delete-copy", found, "--at", admin.ShellWord(server)))
	case err != nil:
		text := fmt.Sprintf("%s could not be searched (%v). If it has copies of these mailboxes, as a former replica does, "+
			"they would get their mail. Repair or remove it before %s leaves the map.", server, err, p.name)
		p.Notes = append(p.Notes, text)
		if !errors.Is(err, cyrusadmin.ErrNoIdentity) && !isLeaving(v, server) {
			p.unsearched = append(p.unsearched, text)
		}
	}
}
