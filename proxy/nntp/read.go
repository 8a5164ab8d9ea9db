package nntp

import (
	"bufio"
	"errors"
	"fmt"
	"slices"
	"strings"

	"murder/internal/backend"
	"murder/internal/mbox"
	"murder/proxy/login"
)

const (
	noGroup   = "411 No such newsgroup"
	noArticle = "430 No article with that message-id"
	noBackend = "403 Server of that newsgroup is not available, try again later"
)

// selectGroup executes GROUP and LISTGROUP.
func (s *session) selectGroup(verb, arg string) error {
	group, _, _ := strings.Cut(arg, " ")
	if group == "" {
		if verb == "GROUP" {
			return s.bad("501 Usage: GROUP name")
		}
		if group = s.group; group == "" {
			return s.Say("412 No newsgroup selected\r\n")
		}
		arg = group
	}
	l, answer, err := s.enter(group, verb+" "+arg)
	switch {
	case errors.Is(err, login.ErrNoMailbox):
		return s.Say(noGroup + "\r\n")
	case err != nil:
		return s.unavailable(err)
	}
	server := l.Server()
	l.group, s.group, s.server, s.article = group, group, server, ""
	if f := strings.Fields(answer); len(f) > 2 && f[1] != "0" {
		s.article = f[2] // RFC 3977 section 6.1.1: the first
	}
	return s.pass(l, answer, verb == "LISTGROUP")
}

// enter selects a group where it is. One that its server does not show may have moved, or the user may not read it: then
// it is not there for him.
func (s *session) enter(group, command string) (*link, string, error) {
	name, server, err := s.locate(group)
	for err == nil {
		l, answer, failed := s.ask(server, "", command)
		if failed != nil || strings.HasPrefix(answer, "211") {
			return l, answer, failed
		}
		before := server
		if server, err = s.LocateAgain(name); err == nil && server == before {
			err = login.ErrNoMailbox
		}
	}
	return nil, "", err
}

// unavailable answers a command that cannot be executed now.
func (s *session) unavailable(err error) error {
	s.Log.Warn("news backend failed", "err", err)
	return s.Say(noBackend + "\r\n")
}

// many are the answers that lines follow, beside those to LISTGROUP and LIST.
var many = []string{"220", "221", "222", "224", "225"}

// read executes the commands about articles. One named by its message-id may be on any server.
func (s *session) read(verb, arg string) error {
	command, which := strings.TrimSpace(verb+" "+arg), arg
	if verb == "HDR" || verb == "XHDR" || verb == "XPAT" {
		_, which, _ = strings.Cut(arg, " ")
	}
	if strings.HasPrefix(which, "<") {
		return s.find(command)
	}
	if s.group == "" {
		return s.Say("412 No newsgroup selected\r\n")
	}
	_, server, err := s.locate(s.group) // it may have been moved since it was selected
	if errors.Is(err, login.ErrNoMailbox) {
		server = s.server // which says what has become of it
	} else if err != nil {
		return s.unavailable(err)
	}
	s.server = server
	l, answer, err := s.ask(server, s.group, command)
	if err != nil {
		return s.unavailable(err)
	}
	code, rest, _ := strings.Cut(answer, " ")
	if number, _, _ := strings.Cut(rest, " "); code >= "220" && code <= "223" && verb != "XHDR" && verb != "XPAT" && number != "0" {
		s.article = number
	}
	return s.pass(l, answer, slices.Contains(many, code))
}

// find asks one server after the other for an article.
func (s *session) find(command string) error {
	failed := error(nil)
	for server := range s.searched {
		l, answer, err := s.ask(server, "", command)
		if err == nil && answer[0] == '2' {
			return s.pass(l, answer, slices.Contains(many, answer[:3]))
		}
		if err != nil && !s.without(server) {
			failed = err
		}
	}
	if failed != nil {
		return s.unavailable(failed)
	}
	return s.Say(noArticle + "\r\n")
}

// without reports whether a server has shared mailboxes, but never had an nntpd: it has no articles.
func (s *session) without(server mbox.Server) bool {
	return slices.ContainsFunc(s.Config().Backends.State(server), func(st backend.State) bool { return st.Service == backend.NNTP && st.Absent })
}

// searched yields the servers that may have an article. That of the selected group mostly has it, which saves the walk
// through the map.
func (s *session) searched(yield func(mbox.Server) bool) {
	if s.server != "" && !yield(s.server) {
		return
	}
	for _, server := range s.groups.servers() {
		if server != s.server && !yield(server) {
			return
		}
	}
}

// list executes LIST.
func (s *session) list(_, arg string) error {
	what, more, _ := strings.Cut(arg, " ")
	switch what = strings.ToUpper(what); what {
	case "", "ACTIVE", "NEWSGROUPS":
		if strings.Contains(more, " ") {
			return s.bad("501 One wildmat at most")
		}
		return s.listGroups(strings.TrimSpace("LIST " + arg))
	case "OVERVIEW.FMT": // Cyrus: as it lists them
		return s.Say("215 Order of fields in overview database\r\nSubject:\r\nFrom:\r\nDate:\r\nMessage-ID:\r\nReferences:\r\n:bytes\r\n:lines\r\nXref:full\r\n.\r\n")
	case "HEADERS":
		return s.Say("215 Fields for HDR\r\n:\r\n:bytes\r\n:lines\r\n.\r\n")
	case "ACTIVE.TIMES", "DISTRIB.PATS", "DISTRIBUTIONS", "SUBSCRIPTIONS", "COUNTS", "MOTD":
		return s.Say("503 Not kept here\r\n")
	}
	return s.bad("501 Unknown kind of LIST")
}

// listGroups joins the lists of all servers that have groups. Each is believed about those groups that the map places
// there. One that does not answer is left out: the others' groups can be read.
func (s *session) listGroups(command string) error {
	w := bufio.NewWriterSize(s, 32<<10)
	fmt.Fprint(w, "215 List of newsgroups follows\r\n")
	view := s.Config().Directory.View()
	for _, server := range s.groups.servers() {
		l, answer, err := s.ask(server, "", command)
		if err == nil && strings.HasPrefix(answer, "215") {
			err = l.lines(func(line []byte, begins bool) error {
				group, _, _ := strings.Cut(strings.ReplaceAll(string(line), "\t", " "), " ")
				name := s.groups.mailbox(group)
				if e, ok := view.Get(name); begins && ok && e.State == mbox.Active && e.Location.Server() == server && s.groups.has(name) {
					fmt.Fprintf(w, "%s", line)
				}
				return nil
			})
		}
		if err != nil && !s.without(server) {
			s.Log.Warn("newsgroups omitted from a list", "backend", string(server), "err", err)
		}
		if err != nil {
			s.drop(server)
		}
	}
	fmt.Fprint(w, ".\r\n")
	return w.Flush()
}
