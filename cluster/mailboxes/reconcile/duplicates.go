package reconcile

import (
	"context"
	"encoding/json"
	"fmt"
	"hash/maphash"
	"maps"
	"slices"
	"strings"
	"time"

	"murder/cluster/admin"
	"murder/fsm"
	"murder/internal/cyrusadmin"
	"murder/internal/mbox"
)

// Mailboxes with one unique ID share their files if they are on one backend, and cannot be moved to one backend otherwise. The
// leader looks for them after rounds. It lists one backend at a time and keeps 8 bytes for each mailbox. Only if two of those
// are equal does it list the backends again, for the names.

const (
	// settingDuplicates holds the duplicates, so that a move on any coordinator knows them.
	settingDuplicates = "duplicate-ids"
	maxStored         = 60 << 10
	// searchRest times its duration passes after a search, at most a day.
	searchRest   = 50
	recheckEvery = 5 * time.Second
	// maxDuplicates are reported at a time, each with at most maxTwins mailboxes.
	maxDuplicates = 500
	maxTwins      = 16
	duplicatesDoc = "docs/runbooks/recovery.md#duplicate-unique-ids"
)

// duplicate is a set of mailboxes with one unique ID.
type duplicate []mbox.Name

// searchDuplicates is a task of the leader.
func (l *leader) searchDuplicates() {
	var due time.Time
	recheck := recheckEvery
	for wanted := false; ; {
		select {
		case <-l.ctx.Done():
			return
		case <-l.compared:
			wanted = true
		case <-time.After(recheck):
		}
		l.mu.Lock()
		found := l.duplicates
		l.mu.Unlock()
		began := time.Now()
		search := wanted && began.After(due)
		if search {
			found = l.findDuplicates(l.ctx, found)
			wanted, due = false, time.Now().Add(min(searchRest*time.Since(began), 24*time.Hour))
		}
		began = time.Now()
		found = l.confirmDuplicates(l.ctx, found)
		recheck = max(recheckEvery, searchRest*time.Since(began))
		if search {
			l.protectDuplicates(l.ctx, found)
		}
		l.mu.Lock()
		l.duplicates = found
		l.mu.Unlock()
		if err := l.storeDuplicates(found); err != nil && l.ctx.Err() == nil {
			l.host.Log.Debug("the duplicate unique IDs were not stored; retrying", "err", err)
		}
	}
}

// eachID calls each for the mailboxes that the map has on a backend. Copies elsewhere have the same ID, and do not count.
func (s *Service) eachID(ctx context.Context, server mbox.Server, each func(name mbox.Name, id string)) error {
	ctx, cancel := context.WithTimeout(ctx, roundLimit)
	defer cancel()
	c, err := s.admin.Dial(ctx, server)
	if err != nil {
		return err
	}
	defer c.Close()
	naming, err := c.Naming(ctx)
	if err != nil || !c.HasIDs() {
		return err
	}
	v := s.host.State()
	return c.IDs(ctx, func(ext mbox.Extern, id string) {
		for _, name := range naming.Internal(ext) {
			if e, _ := v.Get(name); e.Location.Server() == server {
				each(e.Name, id)
				return
			}
		}
	})
}

// findDuplicates searches all backends that respond, and keeps those of known that it does not find again.
func (s *Service) findDuplicates(ctx context.Context, known []duplicate) []duplicate {
	seed, v := maphash.MakeSeed(), s.host.State()
	search := func(each func(name mbox.Name, hash uint64)) {
		for server := range v.Servers {
			if v.Fenced(server.Server) { // its successor can have a copy under another name, which the return renames
				continue
			}
			err := s.eachID(ctx, server.Server, func(name mbox.Name, id string) { each(name, maphash.String(seed, id)) })
			if err != nil && ctx.Err() == nil { // rounds report such a backend
				s.host.Log.Debug("a backend's unique IDs were not read", "backend", server.Server, "err", err)
			}
		}
	}
	hashes := make([]uint64, 0, v.Len())
	search(func(_ mbox.Name, hash uint64) { hashes = append(hashes, hash) })
	slices.Sort(hashes)
	repeated := map[uint64]duplicate{}
	for i := 1; i < len(hashes) && len(repeated) < maxDuplicates; i++ {
		if hashes[i] == hashes[i-1] {
			repeated[hashes[i]] = nil
		}
	}
	if len(repeated) > 0 {
		search(func(name mbox.Name, hash uint64) {
			if twins, ok := repeated[hash]; ok && len(twins) < maxTwins {
				repeated[hash] = append(twins, name)
			}
		})
	}
	found := slices.Collect(maps.Values(repeated))
	names := slices.Concat(found...)
	for _, d := range known {
		if len(found) < maxDuplicates && !slices.ContainsFunc(d, func(n mbox.Name) bool { return slices.Contains(names, n) }) {
			found = append(found, d)
		}
	}
	return found
}

// confirmDuplicates drops those that have been separated, or that a rename during the search has feigned. It keeps those whose
// backend does not respond.
func (s *Service) confirmDuplicates(ctx context.Context, list []duplicate) (confirmed []duplicate) {
	v := s.host.State()
	byServer := map[mbox.Server][]mbox.Name{}
	for _, name := range slices.Concat(list...) {
		if e, ok := v.Get(name); ok {
			byServer[e.Location.Server()] = append(byServer[e.Location.Server()], name)
		}
	}
	ids, unknown := map[mbox.Name]string{}, map[mbox.Name]bool{}
	for server, names := range byServer {
		folders, err := s.states(ctx, server, names)
		for _, f := range folders {
			ids[f.Name] = f.UniqueID
		}
		for _, name := range names {
			unknown[name] = err != nil
		}
	}
	for _, d := range list {
		twins := slices.DeleteFunc(slices.Clone(d), func(n mbox.Name) bool {
			return ids[n] == "" || !slices.ContainsFunc(d, func(other mbox.Name) bool { return other != n && ids[other] == ids[n] })
		})
		if slices.ContainsFunc(d, func(n mbox.Name) bool { return unknown[n] }) {
			twins = slices.Clone(d)
		}
		if slices.Sort(twins); slices.ContainsFunc(twins, func(n mbox.Name) bool { return !v.InDeletedTree(n) }) {
			confirmed = append(confirmed, twins)
		}
	}
	slices.SortFunc(confirmed, slices.Compare)
	return confirmed
}

// protectDuplicates keeps cyr_expire from purging a deleted mailbox that shares its files with one in use.
func (s *Service) protectDuplicates(ctx context.Context, list []duplicate) {
	v := s.host.State()
	for _, d := range list {
		for _, name := range d {
			e, _ := v.Get(name)
			server := e.Location.Server()
			if !v.InDeletedTree(name) || !slices.ContainsFunc(d, func(n mbox.Name) bool { return !v.InDeletedTree(n) && heldBy(v, n, server) }) {
				continue
			}
			if err := s.neverPurge(ctx, server, name); err != nil {
				s.host.Log.Error("a mailbox with a duplicate unique ID cannot be protected from cyr_expire; see murderctl doctor",
					"backend", server, "mailbox", name, "err", err)
			}
		}
	}
}

// neverPurge sets the annotation that Cyrus reads in cyr_expire.c, delete. Before 3.6 each name has its own files.
func (s *Service) neverPurge(ctx context.Context, server mbox.Server, name mbox.Name) error {
	ctx, cancel := context.WithTimeout(ctx, time.Minute)
	defer cancel()
	c, err := s.admin.Dial(ctx, server)
	if err != nil {
		return err
	}
	defer c.Close()
	if !c.HasSieveFolders() {
		return nil
	}
	return c.Annotate(ctx, name, cyrusadmin.Annotation{Entry: "/vendor/cmu/cyrus-imapd/delete", Value: "0"})
}

func (s *Service) states(ctx context.Context, server mbox.Server, names []mbox.Name) ([]cyrusadmin.Folder, error) {
	ctx, cancel := context.WithTimeout(ctx, time.Minute)
	defer cancel()
	c, err := s.admin.Dial(ctx, server)
	if err != nil {
		return nil, err
	}
	defer c.Close()
	return c.States(ctx, names)
}

func storedDuplicates(v *fsm.View) (list []duplicate) {
	if json.Unmarshal([]byte(v.Setting(settingDuplicates)), &list) != nil {
		return nil
	}
	return list
}

func (l *leader) storeDuplicates(list []duplicate) error {
	value := ""
	for ; len(list) > 0 && value == ""; list = list[:len(list)*3/4] {
		if data, err := json.Marshal(list); err == nil && len(data) <= maxStored {
			value = string(data)
		}
	}
	if l.host.State().Setting(settingDuplicates) == value {
		return nil
	}
	return l.host.Propose(l.ctx, fsm.SetSetting{Key: settingDuplicates, Value: value})
}

// describe names the mailboxes with their backends, and reports whether two are on one.
func (d duplicate) describe(v *fsm.View) (text string, shared bool) {
	var parts []string
	var servers []mbox.Server
	for _, name := range d {
		e, _ := v.Get(name)
		server := e.Location.Server()
		shared = shared || server != "" && slices.Contains(servers, server)
		parts, servers = append(parts, fmt.Sprintf("%s on %s", name, server)), append(servers, server)
	}
	return strings.Join(parts, " and ") + " have the same unique ID", shared
}

func duplicateFindings(v *fsm.View, list []duplicate) (findings []admin.Finding) {
	for _, d := range list {
		text, shared := d.describe(v)
		f := admin.Finding{Level: admin.LevelNotice, Kind: "duplicate-id", Subject: string(d[0]),
			Detail:    text + ", so neither can move to the other's backend",
			Diagnosis: admin.Diagnose("apart", string(d[0])+" shares its unique ID", admin.See(duplicatesDoc))}
		for _, name := range d {
			f.Names = append(f.Names, string(name))
		}
		if shared {
			f.Verdict = "shared-files"
			f.Level, f.Detail = admin.LevelProblem, text+": from Cyrus 3.6 on they share their messages, and deleting one destroys both"
			if slices.ContainsFunc(d, v.InDeletedTree) {
				f.Advise(admin.Do("disable cyr_expire on that backend until they are separated"), admin.See(duplicatesDoc))
			}
		}
		findings = append(findings, f)
	}
	return findings
}

// CheckDuplicates refuses to take the mailboxes that move under root from one backend to another, if one is known to have the
// unique ID of a mailbox on either. The source would delete files that the other one uses, or the target would refuse it.
func CheckDuplicates(v *fsm.View, root mbox.Name, from, to mbox.Server) error {
	for _, d := range storedDuplicates(v) {
		moving := slices.IndexFunc(d, func(n mbox.Name) bool { return fsm.MoveRoot(n) == root })
		for i, name := range d {
			if moving >= 0 && i != moving && (heldBy(v, name, from) || heldBy(v, name, to)) {
				text, _ := d.describe(v)
				return fmt.Errorf("%s; see %s", text, duplicatesDoc)
			}
		}
	}
	return nil
}
