// Package nntp is the frontend for newsreaders (RFC 3977, RFC 4643): a newsgroup is a shared mailbox. It logs the user
// in and passes what he asks of a group to the backend that has it, signed on there in his name.
//
// Cyrus: later versions have no nntpd any more. Only openNNTP in cmd/murderd uses this package: both can go together, and
// after them the configuration's [nntp] and backend.NNTP.
//
// Known gaps: no transfer between servers (IHAVE, CHECK, TAKETHIS), no NEWNEWS, no control messages, and an article
// goes to groups on one backend only.
package nntp

import (
	"encoding/base64"
	"errors"
	"fmt"
	"strings"
	"time"

	"murder/internal/auth"
	"murder/internal/backend"
	"murder/internal/imapwire"
	"murder/internal/mbox"
	"murder/proxy/login"
)

// Config says how a Server works.
type Config struct {
	login.Config
	// Prefix stands before the name of a group in the name of its mailbox. Cyrus: newsprefix.
	Prefix string
}

// Server is an NNTP frontend: Serve, Shutdown, Sessions and Kick are login.Server's.
type Server struct{ *login.Server }

// New returns a server that listens on nothing yet.
func New(cfg Config) (*Server, error) {
	s := &Server{}
	base, err := login.NewServer(cfg.Config, login.Protocol{
		Name:    "nntp",
		Service: backend.NNTP,
		Full:    "400 Too many connections\r\n",
		Run: func(c *login.Session) {
			n := &session{Session: c, srv: s, groups: groups{cfg.Prefix, cfg.Directory}, links: make(map[mbox.Server]*link)}
			defer n.closeLinks()
			n.run()
		},
	})
	s.Server = base
	return s, err
}

// session is one client.
type session struct {
	*login.Session
	srv    *Server
	groups groups
	name   string   // given in AUTHINFO USER
	user   string   // "" before login
	in     []string // groups of users that he is a member of
	links  map[mbox.Server]*link

	group   string      // the selected one
	server  mbox.Server // that has it
	article string      // number of the current one, "" for none
}

// errLeave ends a session that has been told why, or cannot be told.
var errLeave = errors.New("session is over")

// leave says a last word and ends the session.
func (s *session) leave(text string) error { return errors.Join(errLeave, s.Say(text+"\r\n")) }

func (s *session) run() {
	err := s.Say("200 " + s.Config().Hostname + " NNTP server ready, posting allowed\r\n")
	for err == nil {
		var line string
		if s.user != "" {
			err = s.Await()
		}
		if err == nil {
			line, err = s.ReadLine(auth.MaxEncoded)
		}
		if err == nil {
			err = s.command(line)
		}
		switch {
		case err == nil, errors.Is(err, errLeave):
		case s.Ending() != "":
			err = s.leave("400 " + s.Ending())
		case errors.Is(err, imapwire.ErrLineTooLong):
			err = s.leave("501 Line too long") // where it ends is not known
		case errors.Is(err, login.ErrTLSOctets):
			s.TLSFailed(err)
			err = s.leave("400 TLS begins with STARTTLS here")
		}
	}
}

// command executes one command. Its error ends the session.
func (s *session) command(line string) error {
	verb, arg := line, ""
	if i := strings.IndexAny(line, " \t"); i >= 0 {
		verb, arg = line[:i], strings.TrimSpace(line[i:])
	}
	verb = strings.ToUpper(verb)
	switch verb {
	case "":
		return nil
	case "CAPABILITIES":
		return s.Say(s.capabilities())
	case "DATE":
		return s.Say("111 " + time.Now().UTC().Format("20060102150405") + "\r\n")
	case "HELP":
		return s.Say("100 Help text follows\r\nThis server knows the commands of RFC 3977 for readers, AUTHINFO and STARTTLS.\r\n.\r\n")
	case "MODE":
		if !strings.EqualFold(arg, "READER") {
			return s.bad("501 Only MODE READER is known")
		}
		return s.Say("200 Posting allowed\r\n")
	case "QUIT":
		return s.leave("205 Connection closing")
	case "STARTTLS":
		return s.startTLS()
	case "AUTHINFO":
		return s.authinfo(arg)
	case "TAKETHIS": // the article comes unasked
		if err := s.swallow(); err != nil {
			return err
		}
		return s.Say("439 " + arg + " Not taken\r\n")
	}
	run, known := commands[verb]
	switch {
	case !known:
		return s.bad("500 Unknown command")
	case s.user == "":
		return s.Say("480 Authentication required\r\n")
	}
	return run(s, verb, strings.Join(strings.Fields(arg), " "))
}

// commands are those that need a login.
var commands = map[string]func(s *session, verb, arg string) error{
	"GROUP": (*session).selectGroup, "LISTGROUP": (*session).selectGroup,
	"ARTICLE": (*session).read, "HEAD": (*session).read, "BODY": (*session).read, "STAT": (*session).read,
	"NEXT": (*session).read, "LAST": (*session).read, "OVER": (*session).read, "XOVER": (*session).read,
	"HDR": (*session).read, "XHDR": (*session).read, "XPAT": (*session).read,
	"LIST": (*session).list, "POST": (*session).post,
	// Cyrus: "Can't determine NEWGROUPS at this time". Readers take that for none.
	"NEWGROUPS": func(s *session, _, _ string) error { return s.Say("503 New groups are not known\r\n") },
}

// bad answers a command that makes no sense.
func (s *session) bad(text string) error {
	if err := s.Say(text + "\r\n"); err != nil || !s.BadCommand() {
		return err
	}
	return s.leave("400 Too many bad commands")
}

func (s *session) capabilities() string {
	var b strings.Builder
	b.WriteString("101 Capability list:\r\nVERSION 2\r\n" + strings.TrimSpace("IMPLEMENTATION murder "+s.Config().Version) + "\r\nREADER\r\nPOST\r\nHDR\r\nOVER\r\nXPAT\r\n" +
		"LIST ACTIVE HEADERS NEWSGROUPS OVERVIEW.FMT\r\n")
	if mechs := s.Config().Auth.Names(s.Conn()); s.user == "" {
		kinds := "AUTHINFO"
		if s.Config().Auth.PlaintextAllowed(s.Conn()) {
			kinds += " USER"
		}
		if len(mechs) > 0 {
			kinds += " SASL\r\nSASL " + strings.Join(mechs, " ")
		}
		b.WriteString(kinds + "\r\n")
		if s.Config().TLS != nil && !s.TLS() {
			b.WriteString("STARTTLS\r\n")
		}
	}
	return b.String() + ".\r\n"
}

func (s *session) startTLS() error {
	switch {
	case s.TLS() || s.user != "": // RFC 4642 section 2.2.1
		return s.bad("502 Not possible now")
	case s.Config().TLS == nil:
		return s.bad("580 TLS is not available")
	}
	if err := s.Say("382 Continue with TLS negotiation\r\n"); err != nil {
		return err
	}
	s.name = ""
	return s.StartTLS(s.Config().TLS)
}

// authinfo executes AUTHINFO (RFC 4643).
func (s *session) authinfo(args string) error {
	kind, arg, _ := strings.Cut(args, " ")
	kind, name := strings.ToUpper(kind), s.name
	s.name = ""
	switch {
	case s.user != "":
		return s.bad("502 Already authenticated")
	case kind == "SASL":
		return s.sasl(arg)
	case kind != "USER" && kind != "PASS" || arg == "":
		return s.bad("501 Usage: AUTHINFO USER name, PASS password, or SASL mechanism")
	case !s.Config().Auth.PlaintextAllowed(s.Conn()):
		return s.Say("483 Use STARTTLS first\r\n")
	case kind == "USER":
		s.name = arg
		return s.Say("381 Password required\r\n")
	case name == "":
		return s.bad("482 AUTHINFO USER comes first")
	}
	s.Tried = name
	account, err := s.Config().Auth.Password(s.Ctx, name, arg, s.Conn())
	return s.loggedIn(account, err)
}

func (s *session) sasl(arg string) error {
	mech, text, has := strings.Cut(arg, " ")
	var initial []byte
	if has {
		var err error
		if initial, err = decode(text); err != nil {
			return s.bad("482 " + err.Error())
		}
	}
	result, err := s.Authenticate(mech, initial, func(challenge []byte) ([]byte, error) {
		if err := s.Say("383 " + encode(challenge) + "\r\n"); err != nil {
			return nil, fmt.Errorf("%w: %w", errLeave, err)
		}
		line, err := s.ReadLine(auth.MaxEncoded)
		switch {
		case errors.Is(err, imapwire.ErrLineTooLong):
			return nil, errors.Join(errLeave, s.leave("501 Line too long"))
		case err != nil:
			return nil, fmt.Errorf("%w: %w", errLeave, err)
		case line == "*":
			return nil, login.ErrCancelled
		}
		return decode(line)
	})
	switch {
	case errors.Is(err, errLeave):
		return err
	case errors.Is(err, login.ErrCancelled):
		return s.bad("481 Authentication cancelled")
	case errors.Is(err, auth.ErrUnknownMechanism):
		return s.bad("503 Mechanism not recognized")
	case errors.Is(err, errBase64), errors.Is(err, auth.ErrMalformed):
		return s.bad("482 Malformed response")
	}
	return s.loggedIn(result.Account, err)
}

// loggedIn answers a login.
func (s *session) loggedIn(account auth.Account, err error) error {
	if err == nil {
		err = s.Enter(account)
	}
	if err == nil {
		s.user, s.in = account.Name, account.Groups
		return s.Say("281 Authentication accepted\r\n")
	}
	enough := s.LoginFailed(err)
	text := "403 Authentication is temporarily unavailable"
	switch {
	case s.Ctx.Err() != nil:
		return s.Ctx.Err()
	case errors.Is(err, auth.ErrRejected), errors.Is(err, auth.ErrNotAuthorized):
		text = "481 Authentication failed"
	case errors.Is(err, auth.ErrNeedsTLS):
		text = "483 Use STARTTLS first"
	case errors.Is(err, login.ErrTooMany):
		text = "403 Too many connections"
	}
	if s.Say(text+"\r\n") != nil || enough {
		return errLeave
	}
	return nil
}

var errBase64 = errors.New("base64 expected")

// encode writes a challenge or response, of which "=" is an empty one (RFC 4643 section 2.4.2).
func encode(text []byte) string {
	if len(text) == 0 {
		return "="
	}
	return base64.StdEncoding.EncodeToString(text)
}

func decode(text string) ([]byte, error) {
	if text == "=" {
		return []byte{}, nil
	}
	response, err := base64.StdEncoding.DecodeString(text)
	if err != nil {
		return nil, errBase64
	}
	return append([]byte{}, response...), nil
}
