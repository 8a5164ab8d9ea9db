package operator

import (
	"cmp"
	"maps"
	"net/netip"
	"slices"
	"strings"
	"sync"
	"time"

	"murder/cluster/admin"
	"murder/cluster/consensus/lineage"
	"murder/fsm"
	"murder/internal/brake"
	"murder/internal/mbox"
)

// Findings about backends that disagree with the map. Missing mailboxes are a problem. The others are notices: the
// history cannot tell an accident from an intended change.

const (
	// lossNotice is how long an event in the history is reported.
	lossNotice = 24 * time.Hour
)

// someNames lists the first few of names.
func someNames(names []mbox.Name) string {
	const shown = 5
	return admin.Examples(names[:min(len(names), shown)], len(names))
}

func namesOf(entries []mbox.Entry) []mbox.Name {
	names := make([]mbox.Name, len(entries))
	for i, e := range entries {
		names[i] = e.Name
	}
	return names
}

func (f *finder) missing(v *fsm.View) {
	missing := brake.Missing(v)
	for _, server := range slices.Sorted(maps.Keys(missing)) {
		records, _ := v.Count(server)
		effect := "their mail is deferred"
		if brake.Engaged(v, server) {
			effect += ", and it gets no new users"
		}
		names := someNames(namesOf(missing[server]))
		if v.Fenced(server) {
			f.problem("missing", string(server),
				admin.Diagnose("not-replicated", string(server)+" lacks some of its mailboxes",
					append([]admin.Step{admin.Run(admin.Suggest("backend return", server))}, f.lastResorts(v, server, missing[server], "if its disks are lost")...)...),
				"has failed over, and its replica lacked %s (%s): their mail is deferred", admin.Count(len(missing[server]), "mailbox"), names)
		} else {
			steps := []admin.Step{admin.Do("mount or restore its data").See("docs/runbooks/conflicts.md#missing-mailboxes"), resync(server)}
			steps = append(steps, f.lastResorts(v, server, missing[server], "if the mailboxes are gone")...)
			if v.Pair(server).State == fsm.PairActive && len(missing[server]) == records {
				steps = slices.Insert(steps, 0, admin.Run(admin.Suggest("backend fail-over", server)).When("if its replica has them, and you have stopped Cyrus"))
			}
			f.problem("missing", string(server), admin.Diagnose("absent", string(server)+" lacks some of its mailboxes", steps...),
				"lacks %d of its %s (%s): %s", len(missing[server]), admin.Count(records, "mailbox"), names, effect)
		}
		f.list[len(f.list)-1].Mailboxes = len(missing[server])
	}
}

// lastResorts are the steps for mailboxes that no server has. A backup comes first, because forgotten mailboxes bounce their mail.
func (f *finder) lastResorts(v *fsm.View, server mbox.Server, missing []mbox.Entry, condition string) []admin.Step {
	forget := admin.Run(admin.Suggest("backend forget", server))
	first := slices.IndexFunc(missing, func(e mbox.Entry) bool { return !v.InDeletedTree(e.Name) })
	if !f.hasMailBackups || first < 0 {
		return []admin.Step{forget.When(condition)}
	}

	// The restore of a backend skips the accounts that have lost only folders.
	restore := admin.Suggest("backup mail restore", missing[first].Name)
	if slices.ContainsFunc(missing, func(e mbox.Entry) bool { return e.Name == fsm.MoveRoot(e.Name) }) {
		restore = "murderctl backup mail restore --backend " + admin.ShellWord(server) + " --to " + admin.ShellWord(v.Serving(server))
	}
	if replica := v.Pair(server).Replica(); replica != "" { // its copy is newer than any backup
		condition += ", and " + string(replica) + " lacks them too"
	}
	return []admin.Step{admin.Do("restore them from a backup").Run(restore).When(condition), forget.When("if no backup has them, or they are not wanted")}
}

func resync(server mbox.Server) admin.Step { return admin.Run(admin.Suggest("backend resync", server)) }

// namesByServer collects each name once for each server.
type namesByServer map[mbox.Server]map[mbox.Name]bool

func (n namesByServer) add(server mbox.Server, name mbox.Name) {
	if n[server] == nil {
		n[server] = map[mbox.Name]bool{}
	}
	n[server][name] = true
}

func (n namesByServer) sorted(yield func(mbox.Server, []mbox.Name) bool) {
	for _, server := range slices.Sorted(maps.Keys(n)) {
		if !yield(server, slices.SortedFunc(maps.Keys(n[server]), mbox.OrderDB.Compare)) {
			return
		}
	}
}

// losses reports what recent changes may have cost.
func (f *finder) losses(v *fsm.View) {
	pushed, restored, stale, foreign := namesByServer{}, namesByServer{}, namesByServer{}, namesByServer{}
	writers := sync.OnceValue(func() map[mbox.Server]map[string]bool { return writersOf(v) })
	rights, last := namesByServer{}, namesByServer{}
	for e := range eventsOf(v) {
		if e.Kind == fsm.EventUpdated && f.now.Sub(time.Unix(e.At, 0)) < lossNotice &&
			(strings.HasPrefix(e.Session, mbox.PushSession) || strings.HasPrefix(e.Session, mbox.ReconcileSession)) {
			rights.add(e.Location.Server(), e.Name)
		}
		loss := e.Kind == fsm.EventConflict || e.Kind == fsm.EventRemoved || lineage.IsDeletion(e) && e.Name.IsInbox()
		if !loss || f.now.Sub(time.Unix(e.At, 0)) >= lossNotice {
			continue
		}
		record, exists := v.Get(e.Name)
		from, claimant := e.Old.Server(), e.Location.Server()
		switch {
		case e.Kind == fsm.EventConflict && exists && claimant != from && v.Leftover(e.Name, claimant) && !v.InConflict(e.Name):
			switch {
			case v.Reconciled(): // rounds report the copies that are still there
			case record.Missing:
				last.add(claimant, e.Name)
			default:
				stale.add(claimant, e.Name)
			}
		case exists, v.InDeletedTree(e.Name):
		case e.Kind == fsm.EventRemoved && strings.HasPrefix(e.Session, mbox.PushSession):
			pushed.add(from, e.Name)
		case e.Kind == fsm.EventRemoved && e.Session == mbox.RestoreSession && !v.Reconciled() && !v.Incomplete():
			restored.add(from, e.Name)
		case lineage.IsDeletion(e) && e.Name.IsInbox() && !v.Reconciled() && len(writers()[from]) > 1:
			foreign.add(from, e.Name)
		}
	}
	for server, names := range pushed.sorted {
		f.notice("removed", string(server),
			admin.Diagnose("by-push", "A push has removed records of "+string(server),
				resync(server).When("if it still has them")),
			"a push lacked %s, now removed from the map (%s)", admin.Count(len(names), "mailbox"), someNames(names))
	}
	for server, names := range restored.sorted {
		f.notice("removed", string(server),
			admin.Diagnose("by-restore", "A restore has removed records of "+string(server), resync(server)),
			"a backup restore removed %d of its records (%s): they are hidden and their mail bounces until it pushes", len(names), someNames(names))
	}
	for server, names := range foreign.sorted {
		f.notice("clone", string(server),
			admin.Diagnose("suspected", string(server)+" may have a clone",
				admin.Do("stop it").When("if one of them is a clone"), resync(server)),
			"writes to the map from several addresses (%s) and deleted %d inboxes (%s): their mail bounces",
			strings.Join(slices.Sorted(maps.Keys(writers()[server])), ", "), len(names), someNames(names))
	}
	for server, names := range rights.sorted {
		f.notice("acl", string(server),
			admin.Diagnose("changed", string(server)+" had other ACLs than the map",
				admin.Do("revoked rights are back: check them with listacl in cyradm").
					When("if it was restored from a backup")),
			"had other ACLs than the map for %s (%s), and the map has taken them", admin.Count(len(names), "mailbox"), someNames(names))
	}
	for server, names := range last.sorted {
		f.notice("leftover", string(server),
			admin.Diagnose("last-copies", string(server)+" may have the only copies of mailboxes",
				admin.Do("keep them"), resync(server).When("to use them"), admin.Do("resolve the conflicts")),
			"may have the only copies of %s missing on other backends (%s)", admin.Count(len(names), "mailbox"), someNames(names))
	}
	for server, names := range stale.sorted {
		f.notice("leftover", string(server),
			admin.Diagnose("stale", string(server)+" keeps stale copies", admin.Do("check its servername"),
				admin.Run(admin.Suggest("mailbox delete-copy", names[0], "--at", admin.ShellWord(server))).
					When("to free the disk space")),
			"keeps stale copies of %s that the map has on other backends (%s)", admin.Count(len(names), "mailbox"), someNames(names))
	}
}

// writersOf returns the addresses from which each backend has created or deleted mailboxes, as far as the history goes.
func writersOf(v *fsm.View) map[mbox.Server]map[string]bool {
	writers := map[mbox.Server]map[string]bool{}
	for e := range eventsOf(v) {
		if e.Kind != fsm.EventReserved && !lineage.IsDeletion(e) { // only backends do these
			continue
		}
		peer, err := netip.ParseAddrPort(e.Peer)
		if err != nil || e.Session == "" { // the second: relayed by an old master
			continue
		}
		server := cmp.Or(e.Location, e.Old).Server()
		if writers[server] == nil {
			writers[server] = map[string]bool{}
		}
		writers[server][peer.Addr().String()] = true
	}
	return writers
}
