//go:build cyrus || sim

package operations

import (
	"fmt"
	"io/fs"
	"maps"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"time"

	"murder/cluster/backup/mailbackup"
)

// The files of c1's mail backups, in site.backupDir.
const repositoryDir, backupKey = "repository", "key"

// mailBackup is what one run has saved of one person.
type mailBackup struct {
	owner *person
	name  string
	at    string         // just after the run began: with a fraction, --at means an instant
	seen  map[string]int // how often they had each message, both before and after the run
}

// ownMail returns how often a person has each of their messages. complete is false if a folder could not be read.
func (s *site) ownMail(p *person) (counts map[string]int, complete bool) {
	counts = map[string]int{}
	s.as(p, func(c session) {
		if c.conn == nil {
			return
		}
		names, err := c.conn.List("*")
		complete = err == nil
		for _, name := range names {
			f, ok := c.read("EXAMINE", name)
			s.saw(p, f)
			complete = complete && ok
			for _, id := range f.messages {
				if s.message(id).owner == p {
					counts[id]++
				}
			}
		}
	})
	return counts, complete
}

// backUp notes what a run has seen. One that reports success must have saved everyone.
func (s *site) backUp() {
	if s.backupDir == "" {
		return
	}
	blocked, before := s.blocked(), map[*person]map[string]int{}
	for _, p := range s.everyone() {
		if len(blocked) == 0 && p.name != sharedRoot {
			before[p], _ = s.ownMail(p)
		}
	}

	began := time.Now().Truncate(time.Millisecond)
	succeeded := s.operate("backup", "mail", "run")
	for _, p := range s.everyone() {
		if len(before[p]) == 0 {
			continue
		}
		listing, err := query[mailbackup.Listing](s, slices.Concat([]string{"backup", "mail", "list", s.internalName(p.name)}, s.directFlags())...)
		must(err)
		after, _ := s.ownMail(p)
		maps.DeleteFunc(after, func(id string, count int) bool { return before[p][id] != count })

		if len(listing.Backups) > 0 && listing.Backups[0].Problem == "" && !listing.Backups[0].Saved.Before(began) {
			b := &mailBackup{p, p.name, listing.Backups[0].Run.Add(time.Microsecond).Format(time.RFC3339Nano), after}
			s.backups = append(s.backups, b)
			s.checkBackup(b)
		} else if succeeded && len(after) > 0 {
			fail(unsaved, fmt.Sprintf("the run has succeeded, and the backups of %s are %+v", p.name, listing.Backups))
		}
	}
}

func (s *site) directFlags() []string {
	return []string{"--repository", filepath.Join(s.backupDir, repositoryDir), "--key-file", filepath.Join(s.backupDir, backupKey)}
}

// checkBackup reads a backup with an export, which depends on nothing else at the site.
func (s *site) checkBackup(b *mailBackup) {
	dir := filepath.Join(s.backupDir, "export")
	defer os.RemoveAll(dir)
	if _, messages, ok := s.murderctl(slices.Concat([]string{"mailbox", "export", s.internalName(b.name), "--to", dir, "--at", b.at}, s.directFlags())...); !ok {
		fail(unsaved, messages)
	}

	missing := maps.Clone(b.seen)
	must(filepath.WalkDir(dir, func(path string, _ fs.DirEntry, err error) error {
		text, _ := os.ReadFile(path) // a directory has none
		if match := subject.FindSubmatch(text); match != nil {
			m := s.message(string(match[1]))
			if delete(missing, m.id); m.owner != b.owner && !m.excused[b.name] {
				fail(exposed, fmt.Sprintf("the backup of %s has %s", b.name, m))
			}
		}
		return err
	}))
	if len(missing) > 0 {
		fail(unsaved, fmt.Sprintf("the backup of %s at %s lacks %v", b.name, b.at, slices.Sorted(maps.Keys(missing))))
	}
}

// hasExpired reports whether retention has removed a backup. All runs are of one day, so only the last one must stay.
func (s *site) hasExpired(b *mailBackup) bool {
	listing, err := query[mailbackup.Listing](s, append([]string{"backup", "mail", "list"}, s.directFlags()...)...)
	must(err)
	at, err := time.Parse(time.RFC3339, b.at)
	must(err)
	listed := slices.ContainsFunc(listing.Backups, func(run mailbackup.Backup) bool { return at.Sub(run.Run).Abs() < time.Millisecond })
	return !listed && len(listing.Backups) > 0 && listing.Backups[0].Run.After(at)
}

// lastBackup returns the newest of a person or, if they have none, of their name.
func (s *site) lastBackup(name string) (found *mailBackup) {
	for _, b := range slices.Backward(s.backups) {
		if b.owner == s.people[name] {
			return b
		}
		if found == nil && b.name == name {
			found = b
		}
	}
	return found
}

// restoreMail restores a name's last backup, which may be of its earlier owner. The next check shows who can read that mail.
func (s *site) restoreMail(name string) {
	if b := s.lastBackup(name); b != nil && len(s.blocked()) == 0 && !s.hasExpired(b) {
		s.restoreBackup(b, name)
	}
}

// restoreBackup reports whether the owner has all messages of a backup afterwards. A restore that succeeds may leave out only those
// that it names.
func (s *site) restoreBackup(b *mailBackup, name string, flags ...string) (whole bool) {
	p, quiet := b.owner, s.idle()
	existed := s.people[p.name] == p
	var before map[string]int
	if existed {
		var complete bool
		before, complete = s.ownMail(p)
		quiet = quiet && complete
	}
	promised := s.termsFor(&message{owner: p, folder: "INBOX"})

	out, messages, ok := s.operateWithOutput(append([]string{"backup", "mail", "restore", s.internalName(name), "--at", b.at}, flags...)...)
	if ok && !existed && s.people[name] == nil && s.records()[s.internalName(name)].state == "active" {
		p.name, p.readers, s.people[name] = name, map[string]bool{}, p // no right returns
		promised = terms{}
	}
	if s.people[p.name] != p {
		return false
	}

	after, complete := s.ownMail(p)
	var missing []*message
	for _, id := range slices.Sorted(maps.Keys(b.seen)) {
		switch m := s.message(id); {
		case after[id] == 0:
			missing = append(missing, m)
		case quiet && after[id] > max(before[id], b.seen[id]):
			fail(duplicated, fmt.Sprint(m, ", after a restore"))
		case ok && quiet && before[id] == 0:
			m.guarantee, m.unprotected = guarantee{}, guarantee{}
			s.acknowledge(m, promised)
		}
	}
	if ok && complete && p.name == name && len(missing) > 0 && !strings.Contains(messages+out, "Skipped: ") {
		fail(unsaved, fmt.Sprint("after a successful restore, ", p.name, " lacks ", missing))
	}
	return len(missing) == 0
}

// restoreAll runs at the end, when the site is healthy. All backups are intact, and each user gets back all of their last one: if
// necessary into another folder, as a refusal advises.
func (s *site) restoreAll() {
	kept := slices.DeleteFunc(slices.Clone(s.backups), s.hasExpired)
	for _, b := range kept {
		s.checkBackup(b)
	}

	for _, p := range s.everyone() {
		b := s.lastBackup(p.name)
		if !slices.Contains(kept, b) || b.owner != p {
			continue
		}
		if !s.restoreBackup(b, p.name) && !s.restoreBackup(b, b.name, "--into", s.internalName(p.name)+".Restored") {
			fail(unsaved, fmt.Sprintf("%s cannot get back the backup of %s", p.name, b.at))
		}
	}
	if len(kept) > 0 {
		s.check()
	}
}
