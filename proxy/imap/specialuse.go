package imap

import (
	"errors"
	"slices"
	"strings"
	"time"

	"murder/internal/imapclient"
	"murder/internal/imapwire"
	"murder/internal/locate"
	"murder/internal/mbox"
)

// useEntry is the metadata entry that holds a mailbox's special uses (RFC 6154 section 4).
const useEntry = "/private/specialuse"

// errUsesUnknown fails a request for special uses. After an OK without them, clients forget their Sent and Trash folders.
var errUsesUnknown = no("UNAVAILABLE", "The special uses of your folders are not available, try again later")

// ordinaryAttributes are the attributes in LIST that are not special uses. Any other is one, because a site can define its own.
//
// Cyrus: mbox_name_attributes in imapd.c, and the option specialuse_extra.
var ordinaryAttributes = strings.Fields(`\noinferiors \noselect \marked \unmarked \nonexistent \subscribed \remote
	\haschildren \hasnochildren \noaccess`)

// requestsUses reports whether the client has asked for special uses, as flags or as metadata.
func (l *listing) requestsUses() bool {
	return l.use || l.metadata != "" && coversEntry(" "+l.metadata, useEntry)
}

// addUses sets the special-use flags of a line. It fails if they are unknown and the client has asked for them.
func (o *lister) addUses(item *listed) error {
	s := o.s
	// Cyrus: only the user's own folders have them (specialuse_flags in imapd.c).
	if item.entry.State == mbox.Absent || !s.view.Owns(item.entry.Name) {
		return nil
	}

	switch r := o.reportOn(item.entry); {
	case r.status[item.ext] != nil && (o.l.use || s.cfg.SpecialUse):
		item.use = r.uses[item.ext]
		return nil
	case o.l.use:
		return s.lookUpUses(item)
	case !s.cfg.SpecialUse:
		return nil
	}

	source := useSource{item.entry.Location.Server(), s.displaced(item.entry)}
	if !slices.Contains(o.usesFailed, source) {
		defer s.failFast()() // a plain listing works without the backend
		if err := s.lookUpUses(item); err == nil {
			return nil
		}
		o.usesFailed = append(o.usesFailed, source)
	}
	item.use = s.special.servers[source.server].flags[item.ext]
	return nil
}

// useSource groups the mailboxes whose lookups fail together, so that a listing waits only for the first.
type useSource struct {
	server mbox.Server
	moving bool
}

// lookUpUses gets the flags of a mailbox from its backend. During a move neither backend can be trusted to have them, so it
// waits, and discards a response that a move has overtaken.
func (s *session) lookUpUses(item *listed) error {
	for range maxMoves {
		if s.displaced(item.entry) {
			e, err := s.find(item.entry.Name)
			if errors.Is(err, errNoMailbox) {
				return nil
			}
			if err != nil {
				return err
			}
			item.entry = e
		}

		flags, err := s.special.of(s, item.entry)
		if !s.displaced(item.entry) {
			item.use = flags[item.ext]
			return err
		}
		s.special.forget()
	}
	return errMoving
}

// displaced reports whether the local map shows that a mailbox has left, or is leaving, the backend that e names.
func (s *session) displaced(e mbox.Entry) bool {
	now := locate.In(s.cfg.Directory.View(), e.Name)
	return e.Transfer || now.Status == locate.Moving || now.Status == locate.Fenced || now.Server() != e.Location.Server()
}

// specialUse caches which mailboxes of each backend have special-use flags (RFC 6154).
type specialUse struct {
	servers map[mbox.Server]useAt
}

type useAt struct {
	at    time.Time
	index uint64 // of the map
	flags map[mbox.Extern]string
}

// forget drops everything, after the user has changed something.
func (u *specialUse) forget() { u.servers = nil }

// current reports whether the cache can answer for a mailbox. Its backend is asked once a minute, or when the mailbox has changed.
func (u *specialUse) current(e mbox.Entry) bool {
	have, ok := u.servers[e.Location.Server()]
	return ok && time.Since(have.at) < time.Minute && e.Index <= have.index
}

// store caches all flags of a backend, which were requested when the map was at index.
func (u *specialUse) store(server mbox.Server, index uint64, flags map[mbox.Extern]string) {
	if u.servers == nil {
		u.servers = make(map[mbox.Server]useAt)
	}
	u.servers[server] = useAt{at: time.Now(), index: index, flags: flags}
}

// noteUses adds the special uses in a LIST response to flags. It returns false for any other line.
func noteUses(flags map[mbox.Extern]string, line []byte) bool {
	attrs, name, ok := imapclient.ParseList(line, "LIST")
	uses := slices.DeleteFunc(attrs, func(a string) bool { return slices.Contains(ordinaryAttributes, strings.ToLower(a)) })
	if ok && len(uses) > 0 && len(flags) < 10_000 {
		flags[name] = strings.Join(uses, " ")
	}
	return ok
}

// of returns the flags at the backend of a mailbox.
func (u *specialUse) of(s *session, e mbox.Entry) (map[mbox.Extern]string, error) {
	server := e.Location.Server()
	if u.current(e) {
		return u.servers[server].flags, nil
	}
	index := s.cfg.Directory.View().Index()
	flags := make(map[mbox.Extern]string)
	x := &exchange{stall: s.cfg.Limits.BackendReply, take: func(line []byte) bool { return noteUses(flags, line) }}
	err := s.ask(server, true, x, func(tag string) []byte { return []byte(tag + ` LIST (SPECIAL-USE) "" "*"` + "\r\n") })
	if err == nil {
		if st, _, _ := imapwire.ParseStatus(x.tagged); st != imapwire.OK {
			err = refusalOf(x.tagged) // nothing is known, which is not that there are none
		}
	}
	if err != nil {
		return nil, err
	}
	u.store(server, index, flags)
	return flags, nil
}
