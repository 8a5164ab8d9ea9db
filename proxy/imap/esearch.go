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
	"murder/internal/mbox"
)

const (
	maxSearched = 1000 // mailboxes of one ESEARCH
	searchers   = 4    // backends that are asked at a time
)

// esearch executes ESEARCH (RFC 7377): each mailbox is opened read-only on a connection of its own, so
// that the client's selected mailbox is left alone.
func (s *session) esearch(c *command) error {
	list, criteria, err := s.searchSources(c)
	if err != nil {
		return err
	}
	groups := make(map[mbox.Server][]listed)
	for _, item := range list {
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
					first = err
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
		so.Net.SetDeadline(time.Now().Add(s.cfg.Limits.BackendStall))
		untagged, err := so.Run("UID SEARCH " + string(criteria))
		if errors.As(err, &refused) {
			return not, &result{refused.Status.String(), refused.Code, refused.Text}
		}
		if err != nil {
			return not, err
		}
		for _, line := range untagged {
			// "* ESEARCH (TAG "ours") UID ALL 1:3"; without a match nothing is to be said.
			_, found, ok := strings.Cut(line, ")")
			if !strings.HasPrefix(line, "* ESEARCH ") || !ok || strings.TrimSpace(found) == "UID" || strings.TrimSpace(found) == "" {
				continue
			}
			s.writeRaw([]byte("* ESEARCH (TAG " + imapwire.Quote(tag) + " MAILBOX " + s.nameString(string(item.ext)) +
				" UIDVALIDITY " + validity + ")" + found + "\r\n"))
		}
	}
	return not, nil
}

// aside opens a connection that is signed on as the user and belongs to one command only.
func (s *session) aside(server mbox.Server) (*backendConn, error) {
	return s.asideWith(server, s.enabled)
}

// asideWith is aside with other extensions than the session's.
func (s *session) asideWith(server mbox.Server, enabled extensions) (*backendConn, error) {
	so, err := s.signOn(server)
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
		return nil, err
	}
	so.unhook = context.AfterFunc(s.ctx, func() { so.Net.Close() })
	return so, nil
}

// close ends a connection that aside has opened.
func (so *backendConn) close() {
	so.unhook()
	so.Net.Close()
}

// searchSources reads "[IN (source...)] [RETURN (...)] criteria" and finds the mailboxes meant that the
// user may read.
func (s *session) searchSources(c *command) (list []listed, criteria []byte, err error) {
	if !c.Accept(' ') {
		return nil, nil, fmt.Errorf("%w: criteria are missing", imapwire.ErrSyntax)
	}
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
	source := []byte("(selected)")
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
	if err := s.upToDate(); err != nil {
		return nil, nil, err
	}
	p := imapwire.Parser{Data: source}
	words, err := p.List()
	if err != nil {
		return nil, nil, err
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
					return nil, nil, err
				}
				names = append(names, more...)
			}
			if len(names) == 0 {
				return nil, nil, fmt.Errorf("%w: a mailbox is missing", imapwire.ErrSyntax)
			}
		}
		if err := s.searchSource(kind, names, add); err != nil {
			return nil, nil, err
		}
	}
	if moving != nil {
		return nil, nil, moving
	}
	if len(list) > maxSearched {
		return nil, nil, no("LIMIT", "Too many mailboxes in one search")
	}
	criteria = c.Rest()
	if !imapwire.HasPrefixFold(criteria, "RETURN ") {
		criteria = append([]byte("RETURN (ALL) "), criteria...)
	} else if options, _, _ := bytes.Cut(criteria, []byte(")")); bytes.Contains(bytes.ToUpper(options), []byte("SAVE")) {
		return nil, nil, bad("SAVE is for one mailbox only")
	}
	return list, criteria, nil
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
		names = []string{s.sel.ext}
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
