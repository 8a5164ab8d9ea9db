package nntp

import (
	"bufio"
	"bytes"
	"errors"
	"fmt"
	"strings"

	"murder/internal/mbox"
	"murder/proxy/login"
)

const (
	maxHeader = 64 << 10 // octets of an article's header
	maxLine   = 4000     // octets of an article's line; Cyrus reads longer ones in pieces, of which one might be its end
	maxGroups = 50       // that one article may go to
)

// errArticle is why an article is not taken, as the client hears it.
type errArticle string

func (e errArticle) Error() string { return string(e) }

// post executes POST: the header says to which backend the article goes, and the rest is passed on as it comes. A backend
// stores nothing without the final dot.
func (s *session) post(_, _ string) error {
	if err := s.Say("340 Send the article\r\n"); err != nil {
		return err
	}
	var header strings.Builder
	var l *link
	var out *bufio.Writer // to it
	var failure error
	length := 0
	take := func(piece []byte, begins bool) {
		if begins {
			length = 0
		}
		switch length += len(piece); {
		case failure != nil:
		case length > maxLine:
			failure = errArticle("a line is too long")
		case endsEarly(piece):
			failure = errArticle("a line holds a NUL, or a CR before a dot alone")
		case l != nil:
			_, failure = out.Write(piece)
		default:
			header.Write(piece)
			if strings.TrimRight(string(piece), "\r\n") == "" && begins {
				l, out, failure = s.postTo(header.String())
			} else if header.Len() > maxHeader {
				failure = errArticle("the header is too long")
			}
		}
	}
	err := eachLine(&s.Reader, func(piece []byte, begins bool) error { take(piece, begins); return nil })
	switch {
	case err != nil: // the client is gone
		s.closeLinks()
		return err
	case failure == nil && l == nil: // a header alone
		l, out, failure = s.postTo(header.String())
	}
	if failure == nil {
		failure = out.Flush()
	}
	answer := ""
	if failure == nil {
		answer, failure = l.say(".")
	}
	if failure != nil {
		if l != nil {
			s.drop(l.Server())
		}
		s.Log.Info("article not posted", "err", failure)
		text := "the server is not available, try again later"
		if why := errArticle(""); errors.As(failure, &why) {
			text = string(why)
		}
		return s.Say("441 Posting failed: " + text + "\r\n")
	}
	return s.Say(answer + "\r\n")
}

// endsEarly reports whether a backend might take a line for the end of the article, and what follows for commands. Cyrus:
// spool_copy_msg removes each CR that stands alone before it looks for the dot, and reads a line up to its first NUL.
func endsEarly(line []byte) bool {
	return string(bytes.Trim(line, "\r\n")) == "." || bytes.IndexByte(line, 0) >= 0
}

// postTo begins to post an article at the backend of its groups.
func (s *session) postTo(header string) (*link, *bufio.Writer, error) {
	server, err := s.target(header)
	if err != nil {
		return nil, nil, err
	}
	l, answer, err := s.ask(server, "", "POST")
	switch {
	case err != nil:
		return nil, nil, err
	case !strings.HasPrefix(answer, "340"):
		return nil, nil, errArticle(strings.TrimSpace(answer[3:]))
	}
	out := bufio.NewWriterSize(l, 32<<10)
	_, err = out.WriteString(header)
	return l, out, err
}

// target finds the one backend that has the groups of an article.
func (s *session) target(header string) (target mbox.Server, err error) {
	list := field(header, "Newsgroups")
	switch {
	case list == "":
		return "", errArticle("the field Newsgroups is missing")
	case field(header, "Control") != "":
		return "", errArticle("control messages are not accepted here")
	case strings.Count(list, ",") >= maxGroups:
		return "", errArticle("too many newsgroups")
	}
	for group := range strings.SplitSeq(list, ",") {
		if group = strings.TrimSpace(group); group == "" {
			continue
		}
		_, server, err := s.locate(group)
		switch {
		case errors.Is(err, login.ErrNoMailbox): // Cyrus: one that is not here does not keep the article from the others
		case err != nil:
			return "", fmt.Errorf("finding %s: %w", group, err)
		case target != "" && server != target:
			return "", errArticle("these newsgroups are on several servers, post to each separately")
		default:
			target = server
		}
	}
	if target == "" {
		return "", errArticle("no such newsgroup")
	}
	return target, nil
}

// field returns the value of a header field, "" if it is missing.
func field(header, name string) string {
	value, found := "", false
	for line := range strings.Lines(header) {
		key, rest, _ := strings.Cut(line, ":")
		switch {
		case found && (line[0] == ' ' || line[0] == '\t'):
			value += line
		case found:
			return strings.TrimSpace(value)
		case strings.EqualFold(key, name):
			value, found = rest, true
		}
	}
	return strings.TrimSpace(value)
}

// swallow reads an article that nobody wants.
func (s *session) swallow() error {
	return eachLine(&s.Reader, func([]byte, bool) error { return nil })
}
