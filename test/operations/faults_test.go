//go:build cyrus || sim

package operations

import (
	"fmt"
	"maps"
	"path/filepath"
	"slices"
	"strings"
	"time"

	"murder/test/cyrus"
	"murder/test/kit/imapline"
)

// past is what a backup can bring back.
type past struct {
	access  map[*message][]string
	people  map[string]*person
	readers map[*person]map[string]bool
}

type snapshot struct {
	past
	restore func()
	taken   time.Time
}

type savedMap struct {
	past
	file string
}

func (s *site) now() past {
	p := past{s.access(), maps.Clone(s.people), map[*person]map[string]bool{}}
	for _, owner := range s.people {
		p.readers[owner] = maps.Clone(owner.readers)
	}
	return p
}

// excuse accepts that those who could read a message at the time of a backup can read it again.
func (p past) excuse() {
	for m, names := range p.access {
		for _, name := range names {
			m.excused[name] = true
		}
	}
	for owner, readers := range p.readers { // also new mail in the shared folder
		maps.Copy(owner.readers, readers)
	}
}

func (n *server) startSync() {
	if n.replicates && !n.stalled && n.up() && n.stopSync == nil {
		n.stopSync = n.startSyncClient()
	}
}

func (n *server) endSync() {
	if n.stopSync != nil {
		n.stopSync()
		n.stopSync = nil
	}
}

// catchUp waits until sync_client has worked off its log. Faults begin with it, so that what a replica lacks depends on
// the script and not on timing.
func (s *site) catchUp(n *server, limit time.Duration) bool {
	if n.stopSync == nil {
		return true
	}
	if _, replica := s.role(n); replica == nil && n.relayed { // the relay refuses its sync_client, so its log stays
		return true
	}
	return await(limit, func() bool { return !n.hasSyncLog() })
}

// lags reports whether a backend's replication is stuck. doctor would take five minutes to say so.
func (s *site) lags(n *server) bool {
	_, replica := s.role(n)
	return replica != nil && !s.catchUp(n, stepLimit/3)
}

const catchUpLimit = 2 * time.Second // the replica may be down

func (s *site) kill(n *server) {
	s.catchUp(n, catchUpLimit)
	n.endSync()
	n.Kill()
	n.hung = false
}

func (s *site) hang(n *server) {
	if n.up() {
		s.catchUp(n, catchUpLimit)
		n.endSync()
		must(n.Pause())
		n.hung = true
	}
}

// boot repairs a server's host, and starts or wakes Cyrus.
// A server that starts pushes its mailboxes, as in the manual; the cluster may refuse that.
func (s *site) boot(n *server) {
	s.repairHost(n.Name)
	if n.up() {
		return
	}
	if failedOver, _ := s.role(n); failedOver && s.config.is("replication", "direct") {
		s.kill(n)
		s.endReplication(n)
	}
	if n.hung {
		must(n.Resume())
		n.hung = false
	} else {
		must(n.Start())
		n.servedOldData = n.lostData
		s.exposeReplica(n)
		s.push(n)
	}
	n.startSync()
}

// exposeReplica is for a restored backend that starts without the relay, against the advice of "Direct replication" in
// docs/reference/backend-manual-setup.md. Cyrus then deletes the replica's newer folders if it has tombstones of their names.
func (s *site) exposeReplica(n *server) {
	if !n.lostData || !n.replicates || n.relayed {
		return
	}
	if _, replica := s.role(n); replica != nil {
		for _, m := range s.onlyOn(replica) {
			m.unfenced = true
		}
	}
}

func (s *site) push(n *server) {
	if n.up() {
		n.pushDue = !s.tool(n, "ctl_mboxlist", "-m")
	}
}

// tool runs one of Cyrus's programs, and kills it if it takes too long.
func (s *site) tool(n *server, name string, args ...string) bool {
	err := n.exec(stepLimit/3, name, args...)
	if err != nil {
		s.note(fmt.Sprintf("%s: %.300s", n.Name, err))
	}
	return err == nil
}

// endReplication does what the manual asks for before a server that has replicated directly is used otherwise.
func (s *site) endReplication(n *server) {
	n.endSync()
	n.replicates, n.relayed, n.syncConf = false, false, nil
	s.configure(n)
	n.removeSyncLog()
}

// addStaleReaders adds the rights that a server still has although they were revoked, as on the unfinished copy of a move.
// After a restore it serves them, and doctor reports that.
func (s *site) addStaleReaders(p past, n *server) {
	s.with(n.addr(cyrus.IMAPPort), "cyrus", func(c session) {
		for _, owner := range s.everyone() {
			acl, _ := c.try("GETACL " + imapline.Quote(s.externalName(s.internalName(owner.name)+"."+sharedFolder)))
			for _, reader := range userNames {
				if strings.Contains(strings.ReplaceAll(acl, `"`, ""), " "+s.address(reader)+" lr") {
					p.readers[owner][reader] = true
				}
			}
		}
	})
}

func (s *site) takeSnapshot(n *server) {
	now := s.now()
	if n.up() {
		s.addStaleReaders(now, n)
		s.hang(n)
		defer func() {
			must(n.Resume())
			n.hung = false
			n.startSync()
		}()
	}
	restore := n.saveDisk()
	n.snapshot = &snapshot{now, restore, time.Now()}
}

// backupAge lets the leader raise the restore counter, which it does at least every eight seconds. It cannot notice a restore to
// a later state.
const backupAge = 9 * time.Second

func (s *site) restoreDisk(n *server, minAge time.Duration) {
	if n.snapshot == nil {
		return
	}
	time.Sleep(time.Until(n.snapshot.taken.Add(minAge)))
	s.kill(n)
	s.replaceDisk(n, n.snapshot.restore)
	n.snapshot.excuse()
	// The disk may now have the name under an earlier owner, or the owner under an earlier name. Only a person can sort that out.
	records := s.records()
	for name, p := range s.people {
		if earlier := n.snapshot.people; earlier[name] != p && records[s.internalName(name)].server == n.Server {
			s.lower(p, stored)
			p.mixedUp = true
			maps.Copy(p.readers, n.snapshot.readers[earlier[name]]) // a restored backend serves its old ACLs
		}
	}
}

func (s *site) loseDisk(n *server) {
	s.kill(n)
	s.replaceDisk(n, n.erase)
	// A user who is newer than a restored map may have existed only on this disk.
	records := s.records()
	for name, p := range s.people {
		if inbox := s.internalName(name); s.mapRestored && records[inbox] == (record{}) && s.bestHolder(inbox) == nil {
			s.lower(p, stored)
			delete(s.people, name)
		}
	}
}

func (s *site) saveMap() {
	file := filepath.Join(s.platform.dir(), time.Now().Format("map-150405.000"))
	if s.operate("backup", "save", file) {
		s.savedMap = &savedMap{s.now(), file}
	}
}

func (s *site) restoreMap() {
	if s.savedMap != nil {
		s.savedMap.excuse()
		before := s.records()
		s.mapRestored = s.operate("backup", "restore", s.savedMap.file) || s.mapRestored
		s.dropTraceless(before)
	}
}

// dropTraceless forgets the users whose only disk was lost, and whose record a restore of the map has then removed.
func (s *site) dropTraceless(before map[string]record) {
	after := s.records()
	for name, p := range s.people {
		inbox := s.internalName(name)
		home := s.server(before[inbox].server)
		promised := slices.ContainsFunc(s.messages, func(m *message) bool { return m.owner == p && m.promise == visible })
		if home != nil && home.lostData && !promised && after[inbox] == (record{}) && s.bestHolder(inbox) == nil {
			delete(s.people, name)
		}
	}
}

// restartCoordinator does not apply while one is slow. If that leads, no new connection to it succeeds, so the restarted one
// would not become ready.
func (s *site) restartCoordinator() {
	if slices.ContainsFunc(coordinators, func(id string) bool { return s.faults[id] != nil && s.faults[id][0] == "slow" }) {
		return
	}

	id := s.working(coordinators)
	must(s.cluster.Kill(id))
	must(s.cluster.Start(id))
}
