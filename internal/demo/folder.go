package demo

import (
	"cmp"
	"crypto/sha1"
	"encoding/hex"
	"fmt"
	"hash/crc32"
	"slices"
	"strings"
	"time"

	"github.com/emersion/go-imap/v2"
	"github.com/emersion/go-imap/v2/imapserver"

	"murder/internal/mbox"
)

const (
	partition = "default" // the only one
	// flagExpunged marks the record of an expunged message, which is kept so that a copy learns of the expunge.
	flagExpunged imap.Flag = `\Expunged`
)

// folder is a mailbox with what replication needs. go-imap's in-memory store cannot take a message under a given UID.
type folder struct {
	name     mbox.Name
	id       string // UNIQUEID
	validity uint32
	acl      mbox.ACL
	lastUID  imap.UID
	modseq   uint64
	records  []*message // by UID
	live     []*message // those that are not expunged
	tracker  *imapserver.MailboxTracker
}

type message struct {
	uid    imap.UID
	modseq uint64
	guid   string
	date   time.Time
	body   []byte
	flags  []imap.Flag // replaced, never modified
}

func newFolder(name mbox.Name, id string, validity uint32, acl mbox.ACL) *folder {
	return &folder{name: name, id: id, validity: validity, acl: acl, modseq: 1, tracker: imapserver.NewMailboxTracker(0)}
}

func guidOf(body []byte) string {
	sum := sha1.Sum(body) // Cyrus: message_guid.c
	return hex.EncodeToString(sum[:])
}

func (m *message) has(flag imap.Flag) bool { return hasFlag(m.flags, flag) }

func hasFlag(flags []imap.Flag, flag imap.Flag) bool {
	return slices.ContainsFunc(flags, func(f imap.Flag) bool { return strings.EqualFold(string(f), string(flag)) })
}

// union returns a new list with the flags of both, each once.
func union(a, b []imap.Flag) []imap.Flag {
	all := slices.Clone(a)
	for _, flag := range b {
		if !hasFlag(all, flag) {
			all = append(all, flag)
		}
	}
	return all
}

// append stores a new message. A zero date means now.
func (f *folder) append(body []byte, flags []imap.Flag, date time.Time) imap.UID {
	if date.IsZero() {
		date = time.Now()
	}
	f.modseq++
	f.insert(&message{uid: f.lastUID + 1, modseq: f.modseq, guid: guidOf(body), date: date, body: body, flags: union(nil, flags)})
	return f.lastUID
}

// insert adds a record whose UID is above all others.
func (f *folder) insert(m *message) {
	f.records, f.lastUID = append(f.records, m), m.uid
	if !m.has(flagExpunged) {
		f.live = append(f.live, m)
		f.tracker.QueueNumMessages(uint32(len(f.live)))
	}
}

func position(list []*message, uid imap.UID) (int, bool) {
	return slices.BinarySearchFunc(list, uid, func(m *message, uid imap.UID) int { return cmp.Compare(m.uid, uid) })
}

// setFlags changes a message, and reports that to all sessions except one.
func (f *folder) setFlags(m *message, flags []imap.Flag, modseq uint64, except *imapserver.SessionTracker) {
	m.flags, m.modseq, f.modseq = flags, modseq, max(f.modseq, modseq)
	switch i, live := position(f.live, m.uid); {
	case !live:
	case m.has(flagExpunged):
		f.live = slices.Delete(f.live, i, i+1)
		f.tracker.QueueExpunge(uint32(i + 1))
	default:
		f.tracker.QueueMessageFlags(uint32(i+1), m.uid, flags, except)
	}
}

func (f *folder) expunge(m *message) {
	f.setFlags(m, union(m.flags, []imap.Flag{flagExpunged}), f.modseq+1, nil)
}

func (f *folder) size() (bytes int64) {
	for _, m := range f.live {
		bytes += int64(len(m.body))
	}
	return bytes
}

// checksum is equal for two folders with the same messages and flags. It is not Cyrus's formula.
func (f *folder) checksum() (sum uint32) {
	for _, m := range f.live {
		sum ^= crc32.ChecksumIEEE(fmt.Append(nil, m.uid, m.modseq, m.date.Unix(), m.guid, slices.Sorted(slices.Values(m.flags))))
	}
	return sum
}
