package imap

import (
	"errors"
	"fmt"
	"slices"
	"strconv"
	"strings"

	"murder/internal/imapwire"
	"murder/internal/mbox"
)

// serverEntry is the one annotation that the map itself can answer.
const serverEntry = "/shared/vendor/cmu/cyrus-imapd/server"

// getMetadata executes GETMETADATA (RFC 5464): each mailbox's backend is asked. Cyrus also takes a
// list of mailboxes, which may lie on several.
func (s *session) getMetadata(c *command) error {
	options, mailboxes, err := metadataTarget(c)
	if err != nil {
		return err
	}
	entries := string(c.Rest())
	if !strings.HasPrefix(entries, " ") {
		return fmt.Errorf("%w: entries are missing", imapwire.ErrSyntax)
	}
	if slices.Contains(mailboxes, "") {
		if err := s.serverMetadata(options, entries); err != nil {
			return err
		}
	}
	targets, first := s.metadataMailboxes(mailboxes)
	fromMap := strings.EqualFold(strings.Trim(entries, ` ()"`), serverEntry)
	withServer := coversServerEntry(options + entries)
	long := int64(0)
	for len(targets) > 0 {
		n := min(len(targets), batch)
		asked := make([]*question, n)
		for i, t := range targets[:n] {
			if fromMap {
				s.writeServerEntry(t.ext, t.entry)
			} else if asked[i], err = s.question(t.entry, "GETMETADATA"+options, t.ext, entries[1:], "METADATA"); err != nil && first == nil {
				first = err
			}
		}
		s.flushAll()
		for i, q := range asked {
			if q == nil {
				continue
			}
			s.answered(q)
			s.writeRaw(q.lines)
			st, code, _ := imapwire.ParseStatus(q.x.tagged)
			if withServer && st == imapwire.OK {
				s.writeServerEntry(targets[i].ext, q.at)
			}
			if n, ok := strings.CutPrefix(code, "METADATA LONGENTRIES "); ok {
				long = max(long, number(n)) // the longest of all
			}
			switch {
			case first != nil:
			case q.x.err != nil:
				first = q.x.err
			case st != imapwire.OK:
				first = refusalOf(q.x.tagged)
			}
		}
		targets = targets[n:]
	}
	if first != nil {
		return first
	}
	if long > 0 {
		return okCode("METADATA LONGENTRIES "+strconv.FormatInt(long, 10), "Completed")
	}
	return ok("Completed")
}

// writeServerEntry reports which backend has a mailbox. Cyrus: a backend omits this entry (annotation_get_server).
func (s *session) writeServerEntry(ext mbox.Extern, e mbox.Entry) {
	value := imapwire.Quote(serverEntry) + " " + imapwire.Quote(string(e.Location.Server()))
	s.writeRaw([]byte("* METADATA " + s.nameString(string(ext)) + " (" + value + ")\r\n"))
}

func coversServerEntry(args string) bool { return coversEntry(args, serverEntry) }

// coversEntry reports whether the options and entries of GETMETADATA include an entry: by name, by a pattern or by DEPTH.
func coversEntry(args string, name mbox.Extern) bool {
	var entries []string
	below := ""
	for p := (imapwire.Parser{Data: []byte(args)}); p.Accept(' '); {
		items := []string{""}
		var err error
		if p.Peek() == '(' {
			items, err = p.List()
		} else {
			items[0], err = p.Astring(true)
		}
		if err != nil {
			return false
		}
		for i, item := range items {
			if i > 0 && strings.EqualFold(items[i-1], "DEPTH") {
				below = map[string]string{"1": "/%", "infinity": "/*"}[strings.ToLower(item)]
			} else if strings.HasPrefix(item, "/") {
				entries = append(entries, strings.ToLower(item))
			}
		}
	}
	return slices.ContainsFunc(entries, func(entry string) bool {
		return mbox.CompilePattern("", entry, '/').Match(name) || mbox.CompilePattern("", entry+below, '/').Match(name)
	})
}

// serverMetadata gets entries of the server itself from the user's home backend, which stores the private ones. For a
// user without an INBOX, each is NIL.
func (s *session) serverMetadata(options, entries string) error {
	var names []string
	for p := (imapwire.Parser{Data: []byte(entries)}); !p.AtEnd(); {
		if !p.Accept(' ') {
			return fmt.Errorf("%w: unexpected argument", imapwire.ErrSyntax)
		}
		var err error
		if p.Peek() == '(' { // the last list counts: options may come first
			names, err = p.List()
		} else {
			names = make([]string, 1)
			names[0], err = p.Astring(true)
		}
		if err != nil {
			return err
		}
	}
	if len(names) == 0 {
		return fmt.Errorf("%w: entries are missing", imapwire.ErrSyntax)
	}
	if slices.ContainsFunc(names, func(name string) bool { return !inScope(name, "/shared") && !inScope(name, "/private") }) {
		return bad("An entry must begin with /shared or /private")
	}
	home, err := s.home()
	if errors.Is(err, errNoInbox) {
		s.writeNilEntries(names)
		return nil
	}
	if err != nil {
		return err
	}
	x := &exchange{stall: s.cfg.Limits.BackendReply}
	err = s.ask(home, true, x, func(tag string) []byte { return []byte(tag + " GETMETADATA" + options + ` ""` + entries + "\r\n") })
	if st, _, _ := imapwire.ParseStatus(x.tagged); err == nil && st != imapwire.OK {
		return refusalOf(x.tagged)
	}
	return err
}

// inScope reports whether an entry is scope or below it.
func inScope(entry, scope string) bool {
	return strings.HasPrefix(strings.ToLower(entry)+"/", scope+"/")
}

func (s *session) writeNilEntries(names []string) {
	var values []string
	for _, name := range names {
		name = strings.ToLower(name)
		if !strings.ContainsAny(name, "*%") {
			if imapwire.QuotableEscaped(name) {
				name = imapwire.Quote(name)
			} else {
				name = imapwire.Astring(name)
			}
			values = append(values, name+" NIL")
		}
	}
	if len(values) > 0 {
		s.writeRaw([]byte(`* METADATA "" (` + strings.Join(values, " ") + ")\r\n"))
	}
}

// metadataMailboxes finds the mailboxes meant by names and, as Cyrus allows, patterns. It returns
// those there are, and the first error. An empty name stands for the server (see serverMetadata).
func (s *session) metadataMailboxes(names []string) (list []listed, first error) {
	l := &listing{}
	for _, ext := range names {
		if strings.ContainsAny(ext, "*%") {
			l.patterns = append(l.patterns, mbox.CompilePattern("", ext, s.view.Separator()))
			continue
		}
		if ext == "" {
			continue
		}
		e, err := s.resolve(ext)
		if err == nil {
			e, err = s.allowed(e, s.shown)
		}
		if err == nil {
			list = append(list, listed{ext: mbox.Extern(ext), entry: e})
		} else if first == nil {
			first = err
		}
	}
	if len(l.patterns) > 0 {
		if err := s.upToDate(); err != nil {
			return nil, err
		}
		err := s.walk(l, func(item listed) bool {
			if item.entry.State != mbox.Absent && s.view.Owns(item.entry.Name) && s.displaced(item.entry) {
				var err error
				item.entry, err = s.find(item.entry.Name) // skipping it would hide its special use
				if err != nil && !errors.Is(err, errNoMailbox) {
					first = err
					return false
				}
			}
			if item.entry.State == mbox.Active {
				list = append(list, item)
			}
			return len(list) <= maxMetadata
		})
		if err != nil {
			return nil, err
		}
	}
	if len(list) > maxMetadata {
		return nil, no("LIMIT", "Too many mailboxes in one command")
	}
	return list, first
}

// maxMetadata bounds the mailboxes of one GETMETADATA.
const maxMetadata = 10_000

// metadataTarget reads the options, as they are, and the mailboxes of GETMETADATA.
func metadataTarget(c *command) (options string, mailboxes []string, err error) {
	if !c.Accept(' ') {
		return "", nil, fmt.Errorf("%w: a mailbox is missing", imapwire.ErrSyntax)
	}
	if c.Peek() == '(' {
		start := c.Pos
		items, err := c.List()
		if err != nil {
			return "", nil, err
		}
		if len(items) == 0 || !slices.Contains([]string{"MAXSIZE", "DEPTH"}, strings.ToUpper(items[0])) {
			return "", items, nil
		}
		options = " " + string(c.Data[start:c.Pos])
		if !c.Accept(' ') {
			return "", nil, fmt.Errorf("%w: a mailbox is missing", imapwire.ErrSyntax)
		}
	}
	if c.Peek() == '(' {
		mailboxes, err = c.List()
		return options, mailboxes, err
	}
	one, err := c.Astring(true)
	return options, []string{one}, err
}

// setMetadata executes SETMETADATA at the mailbox's backend.
func (s *session) setMetadata(c *command) error {
	ext, err := c.mailbox()
	if err != nil {
		return err
	}
	if ext == "" {
		return s.setServerMetadata(c)
	}
	x, err := s.atPlace(ext, func(e mbox.Entry) (*exchange, error) {
		e, err := s.allowed(e, s.shown)
		if err != nil {
			return nil, err
		}
		return s.pass(e.Location.Server(), c, changeOf(e.Name))
	})
	if err != nil {
		return err
	}
	s.special.forget()
	return s.tagged(c, x)
}

// setServerMetadata stores a user's private entries of the server on the home backend. Shared entries are each
// backend's own settings, and one of them shuts it down, so they are never set from here.
func (s *session) setServerMetadata(c *command) error {
	if s.admin && c.Accept(' ') { // the backend refuses them to others
		items, err := c.List()
		if err != nil {
			return err
		}
		for i := 0; i < len(items); i += 2 {
			if inScope(items[i], "/shared") {
				return no("CANNOT", "Shared server entries belong to each backend: connect to the backend to set them")
			}
		}
	}
	return s.atHome(c)
}
