package simcyrus

import (
	"maps"
	"slices"

	"murder/internal/mbox"
)

// disk is all that survives a restart. Each change is durable at once.
type disk struct {
	entries       map[mbox.Name]entry
	ids           map[string]idRecord
	directories   map[string]*mailbox // by unique ID
	subscriptions map[mbox.UserID][]mbox.Name
	serverNotes   []annotation
	delivered     map[delivery]bool

	syncLog, syncRun []logEntry // the files log and log-run
	logUnwritable    bool
}

func newDisk() *disk {
	return &disk{entries: map[mbox.Name]entry{}, ids: map[string]idRecord{}, directories: map[string]*mailbox{},
		subscriptions: map[mbox.UserID][]mbox.Name{}, delivered: map[delivery]bool{}}
}

func (d *disk) clone() *disk {
	c := *d
	c.entries, c.ids, c.delivered = maps.Clone(d.entries), maps.Clone(d.ids), maps.Clone(d.delivered)
	c.serverNotes, c.syncLog, c.syncRun = slices.Clone(d.serverNotes), slices.Clone(d.syncLog), slices.Clone(d.syncRun)

	c.subscriptions = map[mbox.UserID][]mbox.Name{}
	for user, names := range d.subscriptions {
		c.subscriptions[user] = slices.Clone(names)
	}
	c.directories = map[string]*mailbox{}
	for id, m := range d.directories {
		copied := *m
		copied.files, copied.records, copied.annotations = maps.Clone(m.files), slices.Clone(m.records), slices.Clone(m.annotations)
		c.directories[id] = &copied
	}
	return &c
}

// onDisk runs a change or a query from outside.
func (s *Server) onDisk(do func(d *disk)) {
	s.mu.Lock()
	defer s.mu.Unlock()
	do(s.disk)
}

// Snapshot copies the disk. The server must not run during a restore.
func (s *Server) Snapshot() (restore func()) {
	var saved *disk
	s.onDisk(func(d *disk) { saved = d.clone() })
	return func() { s.onDisk(func(*disk) { s.disk = saved.clone() }) }
}

// Erase empties the disk.
func (s *Server) Erase() { s.onDisk(func(*disk) { s.disk = newDisk() }) }

// EraseSpool empties the partition, and keeps configdirectory.
func (s *Server) EraseSpool() { s.onDisk(func(d *disk) { clear(d.directories) }) }

// EraseList empties mailboxes.db.
func (s *Server) EraseList() { s.onDisk(func(d *disk) { clear(d.entries); clear(d.ids) }) }

const storageKey = "storage"

// HangStorage blocks each process that opens a mailbox or writes a temporary file.
func (s *Server) HangStorage() (release func()) { return s.hold(storageKey) }

// LockUser takes the lock of a user's namespace.
func (s *Server) LockUser(user string) (release func()) { return s.hold("user " + user) }

func (s *Server) hold(key string) (release func()) {
	holder := &process{Server: s}
	s.onDisk(func(*disk) { release = holder.lock(key) })
	unlock := release
	return func() { s.onDisk(func(*disk) { unlock() }) }
}

// SpoolState is the state of the partition's file system.
type SpoolState string

// The states that SetSpool takes.
const (
	SpoolWorking  SpoolState = "working"
	SpoolFull     SpoolState = "full"
	SpoolReadOnly SpoolState = "read-only"
	SpoolGone     SpoolState = "gone"
)

// SetSpool breaks or repairs the partition.
func (s *Server) SetSpool(state SpoolState) { s.onDisk(func(*disk) { s.spool = state }) }

// Files calls each for every message file, whether or not a mailbox has it.
func (s *Server) Files(each func(directory, text string)) {
	s.onDisk(func(d *disk) {
		for id, m := range d.directories {
			for _, text := range m.files {
				each(id, text)
			}
		}
	})
}

// LockDirectory keeps Cyrus from creating files in a mailbox.
func (s *Server) LockDirectory(directory string) {
	s.onDisk(func(d *disk) {
		if m := d.directories[directory]; m != nil {
			m.unwritable = true
		}
	})
}

// LockSyncLog keeps Cyrus from writing or renaming its sync log.
func (s *Server) LockSyncLog() { s.onDisk(func(d *disk) { d.logUnwritable = true }) }

// Unlock ends LockDirectory and LockSyncLog.
func (s *Server) Unlock() {
	s.onDisk(func(d *disk) {
		d.logUnwritable = false
		for _, m := range d.directories {
			m.unwritable = false
		}
	})
}

// Locked reports whether Unlock would change anything.
func (s *Server) Locked() (locked bool) {
	s.onDisk(func(d *disk) {
		locked = d.logUnwritable
		for _, m := range d.directories {
			locked = locked || m.unwritable
		}
	})
	return locked
}

// HasSyncLog reports whether sync_client has work to do.
func (s *Server) HasSyncLog() (has bool) {
	s.onDisk(func(d *disk) { has = len(d.syncLog)+len(d.syncRun) > 0 })
	return has
}

// RemoveSyncLog removes the directory of the sync log.
func (s *Server) RemoveSyncLog() {
	s.onDisk(func(d *disk) { d.syncLog, d.syncRun, d.logUnwritable = nil, nil, false })
}

// logEntry is a line of the sync log.
type logEntry struct {
	kind        string
	user        mbox.UserID
	name, other mbox.Name
}

// logChange adds to the sync log. A failure is only logged (sync_log.c, sync_log_base), and sync_server writes nothing
// (sync_server.c, service_main, calls sync_log_suppress).
func (p *process) logChange(e logEntry) {
	switch {
	case p.option("sync_log", "no") != "yes", p.service == "csync":
	case p.disk.logUnwritable:
		p.logf("cannot write the sync log")
	default:
		p.disk.syncLog = append(p.disk.syncLog, e)
	}
}

// logMailbox stands for mailbox.c, mailbox_unlock_index, of a mailbox that has changed.
func (p *process) logMailbox(name mbox.Name) { p.logChange(logEntry{kind: "MAILBOX", name: name}) }
