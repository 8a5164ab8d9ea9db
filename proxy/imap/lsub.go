package imap

import (
	"errors"
	"fmt"
	"io"
	"slices"
	"strings"

	"murder/internal/imapclient"
	"murder/internal/imapwire"
	"murder/internal/mbox"
)

const maxSubscriptions = 100_000

// subscriptions asks the home backend for the subscriptions that a listing may need. A failure is a failure: an
// empty list would make clients drop their folders. It ends with a barrier, which shows whether that backend is still the home.
func (s *session) subscriptions(l *listing) (subs map[mbox.Extern]bool, err error) {
	err = s.whileHome(func(server mbox.Server) (sure bool, err error) {
		subs, err = s.subscriptionsAt(server, l.prefix())
		return false, err
	})
	if errors.Is(err, errNoInbox) { // confirmed by a barrier; usual for administrators
		return nil, nil
	}
	return subs, err
}

// prefix returns a plain ASCII text that all matches begin with.
func (l *listing) prefix() string {
	if len(l.patterns) != 1 {
		return ""
	}
	prefix := l.patterns[0].Prefix()
	if !strings.HasPrefix(prefix, "INBOX") && imapwire.HasPrefixFold([]byte(prefix), "INBOX") {
		return ""
	}
	// Cyrus: glob_init does not escape "{" and "|", and mboxlist_do_find does not translate domains in a prefix.
	if end := strings.IndexFunc(prefix, func(r rune) bool { return r < ' ' || r > 'z' || strings.ContainsRune("&@^", r) }); end >= 0 {
		return prefix[:end]
	}
	return prefix
}

func (s *session) subscriptionsAt(server mbox.Server, prefix string) (map[mbox.Extern]bool, error) {
	if s.enabled&imap4rev2 != 0 {
		return s.subscriptionsAside(server, prefix)
	}
	subs := make(map[mbox.Extern]bool)
	x := &exchange{stall: s.cfg.Limits.BackendReply, take: func(line []byte) bool {
		_, name, ok := imapclient.ParseList(line, "LSUB")
		if ok && len(subs) < maxSubscriptions {
			subs[name] = true
		}
		return ok
	}}
	if err := s.ask(server, true, x, func(tag string) []byte { return []byte(tag + ` LSUB "" ` + imapwire.Quote(prefix+"*") + "\r\n") }); err != nil {
		return nil, err
	}
	if st, _, text := imapwire.ParseStatus(x.tagged); st != imapwire.OK {
		return nil, no("UNAVAILABLE", "Subscriptions cannot be read: "+text)
	}
	return subs, nil
}

// subscriptionsAside is subscriptionsAt on a connection without IMAP4rev2.
//
// Cyrus 3.10.2 and 3.12.3 crash when they list a name that is not one of their mailboxes, such as a subscription to another
// backend, with IMAP4rev2 enabled (imapd.c: list_response reads mbentry->uniqueid).
func (s *session) subscriptionsAside(server mbox.Server, prefix string) (map[mbox.Extern]bool, error) {
	so, err := s.asideWith(server, 0)
	if err != nil {
		return nil, err
	}
	defer so.close()
	subs := make(map[mbox.Extern]bool)
	err = so.Stream(s.ctx, imapclient.NewCommand(`LSUB "" `+imapwire.Quote(prefix+"*")), func(r *imapclient.Response) error {
		line, err := io.ReadAll(io.LimitReader(r, maxTagged))
		if _, name, ok := imapclient.ParseList(line, "LSUB"); ok && len(subs) < maxSubscriptions {
			if decoded, err := mbox.DecodeUTF7(string(name)); err == nil { // else it cannot be named in UTF-8
				subs[mbox.Extern(decoded)] = true
			}
		}
		return err
	})
	if err != nil {
		return nil, fmt.Errorf("%w: %w", no("UNAVAILABLE", "Subscriptions cannot be read"), s.markHomeLost(server, err))
	}
	return subs, nil
}

// subscribed returns the lines for the subscribed names that match, in order. Names whose mailbox
// has gone stay on the list until the user unsubscribes.
func (s *session) subscribed(l *listing, subs map[mbox.Extern]bool) []listed {
	sep := string(s.view.Separator())
	items := make(map[mbox.Extern]*listed)
	for ext := range subs {
		if l.matches(ext) {
			item := s.lookAt(ext)
			item.sub = true
			items[ext] = &item
		}
	}
	if l.recursive {
		for ext := range subs {
			parent, found := l.nearest(ext, sep[0])
			if !found {
				continue
			}
			item := items[parent]
			if item == nil {
				one := s.lookAt(parent)
				item = &one
				items[parent] = item
			}
			item.childSub = true
			item.children = true
		}
	}
	list := make([]listed, 0, len(items))
	for _, item := range items {
		list = append(list, *item)
	}
	s.sortListed(list)
	return list
}

// nearest returns the name that is listed because of ext below it.
//
// Cyrus: a subscribed name that is on the list itself says nothing about those above it, and one that is not, only
// about the nearest.
func (l *listing) nearest(ext mbox.Extern, sep byte) (parent mbox.Extern, found bool) {
	if l.matches(ext) {
		return "", false
	}
	for i := len(ext) - 1; i > 0; i-- {
		if ext[i] == sep && l.matches(ext[:i]) {
			return ext[:i], true
		}
	}
	return "", false
}

// lookAt makes the line of one name.
func (s *session) lookAt(ext mbox.Extern) listed {
	item := listed{ext: ext}
	name, err := s.view.Internal(ext)
	if err != nil {
		return item
	}
	view := s.cfg.Directory.View()
	if e, ok := view.Get(name); ok && listable(e) && s.shows(e) {
		item.entry = e
	}
	if name == s.view.Inbox() && s.cfg.Namespace.Alt && !s.admin {
		name += ".INBOX" // the user's other folders appear next to INBOX
	}
	mbox.Subtree(view, name, func(e mbox.Entry) bool {
		// What lies below in the map need not lie below in the client's eyes: INBOX.
		child, ok := s.view.External(e.Name)
		item.children = ok && s.below(child, ext) && listable(e) && s.shows(e)
		return !item.children
	})
	return item
}

func (s *session) sortListed(list []listed) {
	sep := string(s.view.Separator())
	key := func(ext mbox.Extern) string { return strings.ReplaceAll(string(ext), sep, "\x1f") }
	slices.SortFunc(list, func(a, b listed) int {
		if d := s.class(a.ext) - s.class(b.ext); d != 0 {
			return d
		}
		return strings.Compare(key(a.ext), key(b.ext))
	})
}

// lsub executes LSUB and RLSUB (RFC 3501 section 6.3.9). The home backend has the names; whether they
// are mailboxes still, the map says.
func (s *session) lsub(c *command) error {
	if !c.Accept(' ') {
		return fmt.Errorf("%w: a reference is missing", imapwire.ErrSyntax)
	}
	ref, err := c.Astring(true)
	if err != nil {
		return err
	}
	if !c.Accept(' ') {
		return fmt.Errorf("%w: a pattern is missing", imapwire.ErrSyntax)
	}
	pattern, err := c.Astring(true)
	if err != nil {
		return err
	}
	if err := c.Finish(); err != nil {
		return err
	}
	if len(ref)+len(pattern) > mbox.MaxNameLen {
		return ok("Completed")
	}
	p := mbox.CompilePattern(ref, pattern, s.view.Separator())
	l := &listing{word: "LSUB", patterns: []mbox.Pattern{p}, recursive: p.Levels()}
	subs, err := s.subscriptions(l)
	if err != nil {
		return err
	}
	out, err := s.newLister(l, s.barrierErr)
	if err != nil {
		return err
	}
	for _, item := range s.subscribed(l, subs) {
		if !item.sub {
			// Only something below it is subscribed.
			item.entry.State = mbox.Absent
		}
		item.childSub = false
		out.add(item)
	}
	out.send()
	if out.unproven != nil {
		return out.unproven
	}
	return ok("Completed")
}
