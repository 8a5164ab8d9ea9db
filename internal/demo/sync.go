package demo

import (
	"slices"
	"strings"
	"time"

	"github.com/emersion/go-imap/v2"

	"murder/internal/mbox"
)

// The replication commands, as Cyrus's sync_support.c has them. A refusal starts with the error's symbol.
var (
	errSyncUnknown  = no("", "IMAP_PROTOCOL_ERROR Protocol error")
	errSyncMissing  = no("", "IMAP_MAILBOX_NONEXISTENT No Such Mailbox")
	errSyncMoved    = no("", "IMAP_MAILBOX_MOVED Mailbox exists with another name or uniqueid")
	errSyncChecksum = no("", "IMAP_SYNC_CHECKSUM Checksum Failure")
)

// describe returns a folder as SYNCGET sends it and SYNCAPPLY takes it.
func (f *folder) describe(records bool) value {
	v := value{}.with("UNIQUEID", str(f.id)).with("MBOXNAME", str(f.name)).
		with("SYNC_CRC", num(f.checksum())).with("SYNC_CRC_ANNOT", str("0")).
		with("LAST_UID", num(f.lastUID)).with("HIGHESTMODSEQ", num(f.modseq))
	for _, unused := range []string{"RECENTUID", "RECENTTIME", "LAST_APPENDDATE", "POP3_LAST_LOGIN", "POP3_SHOW_AFTER"} {
		v = v.with(unused, str("0"))
	}
	v = v.with("UIDVALIDITY", num(f.validity)).with("PARTITION", str(partition)).with("ACL", str(f.acl)).with("OPTIONS", str("P"))
	if !records {
		return v
	}
	all := list()
	for _, m := range f.records {
		all.items = append(all.items, value{}.with("UID", num(m.uid)).with("MODSEQ", num(m.modseq)).with("LAST_UPDATED", num(m.date.Unix())).
			with("FLAGS", strs(m.flags)).with("INTERNALDATE", num(m.date.Unix())).with("SIZE", num(int64(len(m.body)))).with("GUID", str(m.guid)))
	}
	return v.with("RECORD", all)
}

func (c *adminConn) syncGet(args []value) error {
	b, arg := c.b, args[1]
	describe := func(n mbox.Name, records bool) bool {
		return b.with(n, func(f *folder) { c.respond("MAILBOX", f.describe(records)) }) == nil
	}
	switch strings.ToUpper(args[0].text) {
	case "USER":
		for _, n := range b.tree(b.cfg.Namespace.Inbox(mbox.UserID(arg.text))) {
			describe(n, false)
		}
		fallthrough
	case "META":
		if names := b.subscriptions(mbox.UserID(arg.text)); len(names) > 0 {
			c.respond("LSUB", strs(names))
		}
	case "MAILBOXES":
		for _, name := range arg.items {
			describe(mbox.Name(name.text), false)
		}
	case "FULLMAILBOX":
		if !describe(mbox.Name(arg.text), true) {
			return errSyncMissing
		}
	case "FETCH":
		found := false
		err := b.with(mbox.Name(arg.get("MBOXNAME").text), func(f *folder) {
			if i, ok := position(f.records, imap.UID(arg.get("UID").number())); ok && f.records[i].body != nil {
				c.respond("MESSAGE", file(f.records[i].body))
				found = true
			}
		})
		if err != nil || !found {
			return errSyncMissing
		}
	case "QUOTA", "ANNOTATION": // there are none
	default:
		return errSyncUnknown
	}
	return nil
}

func (c *adminConn) syncApply(args []value) error {
	b, arg := c.b, args[1]
	name := func(key string) mbox.Name { return mbox.Name(arg.get(key).text) }
	switch verb := strings.ToUpper(args[0].text); verb {
	case "MESSAGE":
		for _, upload := range arg.items {
			body := []byte(upload.text)
			c.staged[guidOf(body)] = body
		}
	case "RESERVE":
		c.reserve(arg)
	case "LOCAL_MAILBOX":
		return b.apply(arg, c.staged)
	case "LOCAL_UNMAILBOX":
		defer b.lock(mbox.Name(arg.text))()
		b.drop(mbox.Name(arg.text))
	case "LOCAL_RENAME":
		from, to := name("OLDMBOXNAME"), name("NEWMBOXNAME")
		defer b.lock(from, to)()
		if from != to && b.has(to) {
			return errSyncMoved
		}
		if b.relabel(from, to) != nil {
			return errSyncMissing
		}
	case "LOCAL_UNUSER":
		defer b.lock(b.cfg.Namespace.Inbox(mbox.UserID(arg.text)))()
		b.dropUser(mbox.UserID(arg.text))
	case "SUB", "UNSUB":
		b.subscribe(mbox.UserID(arg.get("USERID").text), name("MBOXNAME"), verb == "SUB")
	case "SEEN", "UNQUOTA": // \Seen is shared by all readers, and there are no quotas
	default:
		return errSyncUnknown
	}
	return nil
}

// reserve stages the wanted messages that the named folders have, and reports the others.
func (c *adminConn) reserve(arg value) {
	here := map[string][]byte{}
	for _, name := range arg.get("MBOXNAME").items {
		_ = c.b.peek(mbox.Name(name.text), func(f *folder) { // a folder that is absent has no messages
			for _, m := range f.live {
				here[m.guid] = m.body
			}
		})
	}
	missing := list()
	for _, guid := range arg.get("GUID").items {
		if body, ok := here[guid.text]; ok {
			c.staged[guid.text] = body
		} else if _, ok := c.staged[guid.text]; !ok {
			missing.items = append(missing.items, guid)
		}
	}
	if len(missing.items) > 0 {
		c.respond("MISSING", missing)
	}
}

// dropUser deletes all that a user has, without telling the map.
func (b *Backend) dropUser(user mbox.UserID) {
	b.drop(b.tree(b.cfg.Namespace.Inbox(user))...)
	b.mu.Lock()
	defer b.mu.Unlock()
	delete(b.subscribed, user)
}

// apply creates or updates a copy of a folder, without telling the map.
func (b *Backend) apply(v value, staged map[string][]byte) error {
	name, id := mbox.Name(v.get("MBOXNAME").text), v.get("UNIQUEID").text
	if name.Validate() != nil || id == "" || v.get("PARTITION").text != partition {
		return errSyncUnknown
	}
	defer b.lock(name)()
	b.mu.Lock()
	defer b.mu.Unlock()
	f := b.folders[name]
	if f == nil {
		f = newFolder(name, id, uint32(v.get("UIDVALIDITY").number()), "")
		b.folders[name] = f
	}
	if f.id != id {
		return errSyncMoved
	}
	f.acl = mbox.ACL(v.get("ACL").text)
	for _, r := range v.get("RECORD").items {
		m := &message{uid: imap.UID(r.get("UID").number()), modseq: r.get("MODSEQ").number(), guid: r.get("GUID").text,
			date: time.Unix(int64(r.get("INTERNALDATE").number()), 0)}
		for _, flag := range r.get("FLAGS").items {
			m.flags = append(m.flags, imap.Flag(flag.text))
		}
		body, uploaded := staged[m.guid]
		switch i, known := position(f.records, m.uid); {
		case known && f.records[i].guid == m.guid:
			if old := f.records[i]; old.modseq != m.modseq || !slices.Equal(old.flags, m.flags) {
				f.setFlags(old, m.flags, m.modseq, nil)
			}
		case m.uid > f.lastUID && (uploaded || m.has(flagExpunged)):
			m.body = body
			f.insert(m)
		case !m.has(flagExpunged):
			return errSyncChecksum
		}
	}
	f.lastUID = max(f.lastUID, imap.UID(v.get("LAST_UID").number()))
	f.modseq = max(f.modseq, v.get("HIGHESTMODSEQ").number())
	if want := uint32(v.get("SYNC_CRC").number()); want != 0 && want != f.checksum() { // 0 marks a partial update
		return errSyncChecksum
	}
	return nil
}
