package imap

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"
	"sync"
	"time"

	"murder/internal/imapclient"
	"murder/internal/imapwire"
	"murder/internal/locate"
	"murder/internal/mbox"
)

const (
	maxSearched = 1000 // mailboxes of one ESEARCH
	searchers   = 4    // backends that are asked at a time
)

const onlySelected = "(selected)"

// esearch executes ESEARCH (RFC 7377): each other mailbox is opened read-only on a connection of its own, so
// that the client's selected mailbox is left alone.
func (s *session) esearch(c *command) error {
	source, criteria, err := parseSearch(c)
	if err != nil {
		return err
	}
	if bytes.EqualFold(source, []byte(onlySelected)) {
		return s.searchSelected(c.tag, criteria)
	}
	if options, _, _ := bytes.Cut(criteria, []byte(")")); bytes.Contains(bytes.ToUpper(options), []byte("SAVE")) {
		return bad("SAVE is for the selected mailbox only")
	}
	list, err := s.searchSources(source)
	if err != nil {
		return err
	}
	groups := make(map[mbox.Server][]listed)
	withSelected := false
	for _, item := range list {
		if s.sel.at != nil && item.entry.Name == s.sel.name {
			withSelected = true
			continue
		}
		if locate.OwnerInDoubt(s.cfg.Directory.View(), item.entry.Name) {
			return s.markHomeLost(item.entry.Location.Server(), locate.ErrOwnerInDoubt)
		}
		server := item.entry.Location.Server()
		groups[server] = append(groups[server], item)
	}
	var work sync.WaitGroup
	var mu sync.Mutex
	var first error
	var refused []mbox.Entry
	slots := make(chan struct{}, searchers)
	for server, items := range groups {
		slots <- struct{}{}
		work.Go(func() {
			defer func() { <-slots }()
			defer s.guard("search")
			not, err := s.searchAt(c.tag, server, items, criteria)
			mu.Lock()
			defer mu.Unlock()
			if refused = append(refused, not...); err != nil {
				if first == nil || !isDown(err) {
					first = s.markHomeLost(server, err)
				}
			}
		})
	}
	work.Wait()
	if first != nil {
		return first
	}
	for _, e := range refused {
		if s.left(e.Name, e.Location.Server()) {
			if _, err := s.find(e.Name); !errors.Is(err, errNoMailbox) {
				return errMoving
			}
		}
	}
	if withSelected {
		return s.searchSelected(c.tag, criteria)
	}
	return ok("Completed")
}

// searchAt searches mailboxes at one server and sends the results. It returns those that the server did not open.
func (s *session) searchAt(tag string, server mbox.Server, items []listed, criteria []byte) (not []mbox.Entry, err error) {
	so, err := s.aside(server)
	if err != nil {
		return nil, err
	}
	defer so.close()
	for _, item := range items {
		validity, err := so.Examine(string(item.ext))
		var refused *imapclient.StatusError
		if errors.As(err, &refused) {
			not = append(not, item.entry) // gone or forbidden meanwhile: not among the mailboxes to be searched
			continue
		}
		if err != nil {
			return not, err
		}
		s.auditOpen(item.entry.Name)
		so.Net.SetDeadline(time.Now().Add(s.cfg.Limits.BackendStall))
		untagged, err := so.Run("UID SEARCH " + string(criteria))
		if errors.As(err, &refused) {
			return not, &result{refused.Status.String(), refused.Code, refused.Text}
		}
		if err != nil {
			return not, err
		}
		for _, line := range untagged {
			s.writeMatches(tag, string(item.ext), validity, line)
		}
	}
	return not, nil
}

// searchSelected searches on the session's own connection: only there do sequence numbers and "$" have the client's meaning.
func (s *session) searchSelected(tag string, criteria []byte) error {
	if s.sel.at == nil {
		return errNotSelected
	}
	// A literal counts as unread, so that its text is not taken for search keys.
	first, _, literal := bytes.Cut(criteria, []byte("\r\n"))
	search := &command{tag: tag, name: "UID SEARCH", verb: verbs["UID SEARCH"], line: first, open: literal}
	if err := s.needMailbox(search); err != nil {
		return err
	}
	s.noteCondstore(search.name, first)
	if search.savesResult() {
		s.sel.at.forbidResume(reasonSavedSearch)
	}
	ext, validity := s.selectedName(), fmt.Sprint(s.sel.validity)
	x := &exchange{tag: tag, all: true, take: func(line []byte) bool { return s.writeMatches(tag, ext, validity, string(line)) }}
	if err := s.sel.at.do(x, func(string) []byte { return fmt.Appendf(nil, "%s UID SEARCH %s\r\n", tag, criteria) }); err != nil {
		return err
	}
	if st, code, text := imapwire.ParseStatus(x.tagged); st != imapwire.OK {
		return &result{st.String(), code, text}
	}
	return ok("Completed")
}

// writeMatches reports whether line is a result, such as `* ESEARCH (TAG "x") UID ALL 1:3`, and sends it with its mailbox unless
// nothing has matched (RFC 7377 section 2.1).
func (s *session) writeMatches(tag, ext, validity, line string) bool {
	_, found, ok := strings.Cut(line, ")")
	if !ok || !strings.HasPrefix(line, "* ESEARCH ") {
		return false
	}
	if found = strings.TrimSpace(found); found != "" && found != "UID" && !strings.Contains(found+" ", "COUNT 0 ") {
		s.writeRaw([]byte("* ESEARCH (TAG " + imapwire.Quote(tag) + " MAILBOX " + s.nameString(ext) + " UIDVALIDITY " + validity + ") " + found + "\r\n"))
	}
	return true
}

// aside opens a connection that is signed on as the user and belongs to one command only.
func (s *session) aside(server mbox.Server) (*backendConn, error) {
	return s.asideWith(server, s.enabled)
}

// asideWith is aside with other extensions than the session's.
func (s *session) asideWith(server mbox.Server, enabled extensions) (*backendConn, error) {
	so, err := s.signOn(server, nil)
	if err != nil {
		return nil, err
	}
	so.Net.SetDeadline(time.Now().Add(s.cfg.Limits.BackendReply))
	if so.Hello != "" && so.Caps.Has("ID") {
		_, err = so.Run(so.Hello)
	}
	if err == nil {
		err = so.enable(enabled)
	}
	if err == nil {
		err = s.checkNamespace(so)
	}
	if err != nil {
		so.Net.Close()
		return nil, s.markHomeLost(server, err)
	}
	so.unhook = context.AfterFunc(s.ctx, func() { so.Net.Close() })
	return so, nil
}

// close ends a connection that aside has opened.
func (so *backendConn) close() {
	so.unhook()
	so.Net.Close()
}

// parseSearch reads "[IN (source...)] [RETURN (...)] criteria". The criteria that it returns begin with RETURN.
func parseSearch(c *command) (source, criteria []byte, err error) {
	if !c.Accept(' ') {
		return nil, nil, fmt.Errorf("%w: criteria are missing", imapwire.ErrSyntax)
	}
	source = []byte(onlySelected)
	if imapwire.HasPrefixFold(c.Rest(), "IN ") {
		c.Pos += len("IN ")
		start := c.Pos
		if c.Peek() != '(' {
			return nil, nil, fmt.Errorf("%w: a list of sources is missing", imapwire.ErrSyntax)
		}
		if err := c.SkipList(0); err != nil {
			return nil, nil, err
		}
		source = c.Data[start:c.Pos]
		if !c.Accept(' ') {
			return nil, nil, fmt.Errorf("%w: criteria are missing", imapwire.ErrSyntax)
		}
	}
	if criteria = c.Rest(); !imapwire.HasPrefixFold(criteria, "RETURN ") {
		criteria = append([]byte("RETURN (ALL) "), criteria...)
	}
	return source, criteria, nil
}

// searchSources finds the mailboxes in a list of sources that the user may read.
func (s *session) searchSources(source []byte) (list []listed, err error) {
	found := make(map[mbox.Extern]bool)
	var moving error
	add := func(item listed) bool {
		if item.entry.Transfer { // it is searched where it arrives
			e, err := s.find(item.entry.Name)
			if err != nil {
				moving = err
				return false
			}
			item.entry = e
		}
		if item.entry.State == mbox.Active && !found[item.ext] && s.cfg.Namespace.IsMail(item.entry.Name) &&
			(s.admin || s.rights(item.entry).Has(mbox.Lookup|mbox.Read)) {
			found[item.ext] = true
			list = append(list, item)
		}
		return len(list) <= maxSearched
	}
	if err := s.upToDate(); err != nil {
		return nil, err
	}
	p := imapwire.Parser{Data: source}
	words, err := p.List()
	if err != nil {
		return nil, err
	}
	for i := 0; i < len(words); {
		kind := strings.ToLower(words[i])
		i++
		var names []string
		switch kind {
		case "mailboxes", "subtree", "subtree-one":
			for ; i < len(words) && !slices.Contains(sourceWords, strings.ToLower(words[i])); i++ {
				if !strings.HasPrefix(words[i], "(") {
					names = append(names, words[i])
					continue
				}
				inner := imapwire.Parser{Data: []byte(words[i])}
				more, err := inner.List()
				if err != nil {
					return nil, err
				}
				names = append(names, more...)
			}
			if len(names) == 0 {
				return nil, fmt.Errorf("%w: a mailbox is missing", imapwire.ErrSyntax)
			}
		}
		if err := s.searchSource(kind, names, add); err != nil {
			return nil, err
		}
	}
	if moving != nil {
		return nil, moving
	}
	if len(list) > maxSearched {
		return nil, no("LIMIT", "Too many mailboxes in one search")
	}
	return list, nil
}

var sourceWords = []string{"selected", "selected-delayed", "inboxes", "personal", "subscribed", "subtree", "subtree-one", "mailboxes"}

// searchSource adds the mailboxes of one source (RFC 5465 section 6).
func (s *session) searchSource(kind string, names []string, add func(listed) bool) error {
	sep := s.view.Separator()
	all := &listing{patterns: []mbox.Pattern{mbox.CompilePattern("", "*", sep)}}
	switch kind {
	case "selected", "selected-delayed":
		if s.sel.at == nil {
			return errNotSelected
		}
		names = []string{s.selectedName()}
		fallthrough
	case "mailboxes":
		for _, ext := range names {
			if item := s.lookAt(mbox.Extern(ext)); s.admin || item.entry.State == mbox.Active {
				add(item)
			}
		}
	case "inboxes":
		add(s.lookAt("INBOX"))
	case "personal":
		all.onlyOwn = true
		return s.walk(all, func(item listed) bool { return !s.view.Owns(item.entry.Name) || add(item) })
	case "subscribed":
		subs, err := s.subscriptions(all)
		if err != nil {
			return err
		}
		for _, item := range s.subscribed(all, subs) {
			add(item)
		}
	case "subtree", "subtree-one":
		wild := map[string]string{"subtree": "*", "subtree-one": "%"}[kind]
		for _, ext := range names {
			add(s.lookAt(mbox.Extern(ext)))
			l := &listing{patterns: []mbox.Pattern{mbox.CompilePattern("", ext+string(sep)+wild, sep)}}
			if err := s.walk(l, add); err != nil {
				return err
			}
		}
	default:
		return fmt.Errorf("%w: unknown source of a search", imapwire.ErrSyntax)
	}
	return nil
}
