package oldmaster

import (
	"bufio"
	"context"
	"encoding/base64"
	"fmt"
	"io"
	"net"
	"net/netip"
	"slices"
	"strings"
	"sync"
	"time"

	"murder/internal/auth"
	"murder/internal/imapwire"
	"murder/internal/mbox"
)

// session is one connection. Cyrus answers with literals, and with texts between quotes.
type session struct {
	m       *Master
	run     *run
	nc      net.Conn
	slaveOf string
	r       *bufio.Reader

	loggedIn bool
	stream   string      // tag of its UPDATE
	pending  []mbox.Name // to be told; of run.mu
	telling  sync.Mutex  // keeps what is told in order

	out sync.Mutex // of w
	w   *bufio.Writer
}

func (s *session) serve() {
	s.r, s.w = bufio.NewReader(s.nc), bufio.NewWriterSize(s.nc, 64<<10)
	if !s.run.live() {
		return
	}
	role := "(master)"
	if s.slaveOf != "" {
		role = "mupdate://" + s.slaveOf
	}
	host, _, _ := net.SplitHostPort(s.m.addr)
	s.say("* AUTH \"PLAIN\" \"SCRAM-SHA-256\"\r\n* OK MUPDATE %q \"Cyrus IMAP\" \"3.6.1\" %q\r\n", host, role)
	for s.flush() {
		tag, verb, args, err := s.command()
		if err != nil || !s.run.live() || !s.obey(tag, verb, args) {
			break
		}
	}
	s.flush()
	s.run.mu.Lock()
	delete(s.run.inside, s)
	s.run.mu.Unlock()
}

func (s *session) say(format string, args ...any) {
	s.out.Lock()
	defer s.out.Unlock()
	fmt.Fprintf(s.w, format, args...)
}

func (s *session) flush() bool {
	s.out.Lock()
	defer s.out.Unlock()
	return s.run.ctx.Err() == nil && s.w.Flush() == nil
}

// command reads a tag, a verb, and strings.
func (s *session) command() (tag, verb string, args []string, err error) {
	line, err := s.line()
	if err != nil {
		return "", "", nil, err
	}
	tag, line, _ = strings.Cut(line, " ")
	verb, line, more := strings.Cut(line, " ")
	for more {
		if rest, ok := strings.CutPrefix(line, `"`); ok {
			var arg string
			arg, line, _ = strings.Cut(rest, `"`)
			args = append(args, arg)
		} else {
			lit, ok, err := imapwire.TrailingLiteral([]byte(line))
			if err != nil || !ok {
				return tag, verb, nil, err
			}
			if !lit.NonSync {
				s.say("+ go ahead\r\n")
				s.flush()
			}
			octets := make([]byte, lit.Size)
			if _, err = io.ReadFull(s.r, octets); err != nil {
				return "", "", nil, err
			}
			args = append(args, string(octets))
			if line, err = s.line(); err != nil {
				return "", "", nil, err
			}
		}
		line, more = strings.CutPrefix(line, " ")
	}
	return tag, strings.ToUpper(verb), args, nil
}

func (s *session) line() (string, error) {
	line, err := s.r.ReadString('\n')
	return strings.TrimRight(line, "\r\n"), err
}

var arity = map[string]int{"NOOP": 0, "FIND": 1, "DELETE": 1, "RESERVE": 2, "DEACTIVATE": 2, "ACTIVATE": 3}

// obey carries out a command; false ends the connection.
func (s *session) obey(tag, verb string, args []string) bool {
	n, counted := arity[verb]
	switch {
	case verb == "LOGOUT":
		s.say("%s OK \"bye-bye\"\r\n", tag)
		return false
	case verb == "AUTHENTICATE" && len(args) > 0:
		return s.authenticate(tag, args)
	case !counted && verb != "LIST" && verb != "UPDATE":
		s.say("%s BAD \"Unrecognized command\"\r\n", tag)
	case !s.loggedIn:
		s.say("%s BAD \"Please login first\"\r\n", tag)
	case counted && len(args) < n:
		s.say("%s BAD \"Missing arguments\"\r\n", tag)
	case counted && len(args) > n:
		s.say("%s BAD \"Extra arguments\"\r\n", tag)
	case verb == "NOOP":
		s.noop(tag)
	case s.stream != "":
		s.say("%s BAD \"not legal when streaming\"\r\n", tag)
	case verb == "UPDATE":
		return s.update(tag)
	case verb == "LIST":
		return s.list(tag, strings.Join(args, ""))
	case verb == "FIND":
		if e := s.m.Get(mbox.Name(args[0])); e.State != mbox.Absent {
			s.row(tag, e)
		}
		s.say("%s OK \"Search completed\"\r\n", tag)
	case s.slaveOf != "":
		s.say("%s BAD \"read-only session\"\r\n", tag)
	default:
		return s.write(tag, verb, args)
	}
	return true
}

func (s *session) authenticate(tag string, args []string) bool {
	peer, _ := netip.ParseAddrPort(s.nc.RemoteAddr().String())
	x, err := s.m.auth.Start(context.Background(), args[0], auth.Conn{Protocol: "mupdate", Peer: peer})
	var response []byte
	if len(args) > 1 {
		response, _ = base64.StdEncoding.DecodeString(args[1])
	}
	for err == nil {
		var challenge []byte
		var done bool
		if challenge, done, err = x.Next(response); err != nil || done {
			break
		}
		s.say("%s\r\n", base64.StdEncoding.EncodeToString(challenge))
		s.flush()
		line, broken := s.line()
		if broken != nil {
			return false
		}
		response, err = base64.StdEncoding.DecodeString(line)
	}
	if err != nil {
		s.say("%s NO \"undefined error!\"\r\n", tag) // Cyrus has no better text for a wrong password
		return true
	}
	s.loggedIn = true
	s.say("%s OK \"Authenticated\"\r\n", tag)
	return true
}

func (s *session) row(tag string, e mbox.Entry) {
	b := []byte(tag)
	switch e.State {
	case mbox.Active:
		b = append(b, " MAILBOX "...)
	case mbox.Reserved:
		b = append(b, " RESERVE "...)
	default:
		b = append(b, " DELETE "...)
	}
	b = imapwire.AppendLiteral(b, e.Name)
	if e.State != mbox.Absent {
		b = imapwire.AppendLiteral(append(b, ' '), e.Location)
	}
	if e.State == mbox.Active {
		b = imapwire.AppendLiteral(append(b, ' '), e.ACL)
	}
	s.out.Lock()
	defer s.out.Unlock()
	_, _ = s.w.Write(append(b, '\r', '\n')) // flush has the error
}

// dump writes what begins with prefix, in the order of Cyrus 3.6, then OK; the caller has m.mu, as at Cyrus. It is
// false if the process ended meanwhile.
func (s *session) dump(tag, prefix, done string) bool {
	s.m.state.Lock()
	s.m.dumps++
	last := s.m.dieAt
	s.m.dieAt = 0
	s.m.state.Unlock()
	var all []mbox.Entry
	for _, e := range s.m.records {
		if strings.HasPrefix(string(e.Location), prefix) {
			all = append(all, e)
		}
	}
	slices.SortFunc(all, func(a, b mbox.Entry) int { return mbox.OrderDB.Compare(a.Name, b.Name) })
	for i, e := range all {
		if i%1000 == 0 && !s.run.live() {
			return false
		}
		s.row(tag, e)
		if i+1 == last {
			s.flush()
			s.m.crash(s.run)
			return false
		}
	}
	s.say("%s OK %q\r\n", tag, done)
	return true
}

func (s *session) list(tag, prefix string) bool {
	s.m.mu.Lock()
	defer s.m.mu.Unlock()
	return s.dump(tag, prefix, "list complete")
}

func (s *session) update(tag string) bool {
	s.m.mu.Lock()
	defer s.m.mu.Unlock()
	if !s.dump(tag, "", "streaming starts") {
		return false
	}
	s.stream = tag
	s.run.mu.Lock()
	s.run.inside[s] = struct{}{}
	s.run.mu.Unlock()
	s.m.dead.Go(s.tell)
	return true
}

// tell sends what has changed, every now and then.
func (s *session) tell() {
	for {
		s.m.state.Lock()
		tick := s.m.tick
		s.m.state.Unlock()
		select {
		case <-s.run.ctx.Done():
			return
		case <-time.After(tick):
		}
		if !s.run.live() || !s.changes() || !s.flush() {
			return
		}
	}
}

// changes writes the present state of each name that has changed, once for each change. It is false when the session is
// over.
func (s *session) changes() bool {
	s.telling.Lock()
	defer s.telling.Unlock()
	s.m.mu.Lock()
	s.run.mu.Lock()
	_, streams := s.run.inside[s]
	var rows []mbox.Entry
	for _, name := range s.pending {
		e := s.m.records[name]
		e.Name = name
		rows = append(rows, e)
	}
	s.pending = nil
	s.run.mu.Unlock()
	s.m.mu.Unlock()
	for _, e := range rows {
		s.row(s.stream, e)
	}
	return streams
}

func (s *session) noop(tag string) {
	if s.stream != "" {
		s.changes()
	}
	s.say("%s OK \"Noop done\"\r\n", tag)
}

// write changes the map by Cyrus's rules; false if that killed the process.
func (s *session) write(tag, verb string, args []string) bool {
	w := mbox.Write{Name: mbox.Name(args[0]), By: mbox.Session{Identity: User, Peer: s.nc.RemoteAddr().String()}}
	if len(args) > 1 {
		w.Location = mbox.Location(args[1])
	}
	s.m.mu.Lock()
	defer s.m.mu.Unlock()
	old := s.m.records[w.Name]
	next := mbox.Entry{Name: w.Name, Location: w.Location}
	switch verb {
	case "RESERVE":
		// Cyrus: mupdate.c, cmd_set: the same place may reserve again, and its ACL is lost.
		if old.State != mbox.Absent && old.Location != w.Location {
			s.say("%s NO \"mailbox already exists\"\r\n", tag)
			return true
		}
		w.Kind, next.State = mbox.Reserve, mbox.Reserved
	case "ACTIVATE":
		w.Kind, w.ACL = mbox.Activate, mbox.ACL(args[2])
		next.State, next.ACL = mbox.Active, w.ACL
	case "DEACTIVATE":
		if old.State == mbox.Reserved && old.Location != w.Location {
			s.say("%s NO \"mailbox not currently active\"\r\n", tag)
			return true
		}
		if old.State != mbox.Active {
			s.m.crash(s.run)
			return false
		}
		w.Kind, next.State = mbox.Deactivate, mbox.Reserved
	case "DELETE":
		if old.State == mbox.Absent {
			s.m.crash(s.run)
			return false
		}
		w.Kind = mbox.Delete
	}
	if next.State == mbox.Absent {
		delete(s.m.records, w.Name)
	} else {
		s.m.records[w.Name] = next
	}
	s.m.writes = append(s.m.writes, w)
	s.run.mu.Lock()
	for other := range s.run.inside {
		other.pending = append(other.pending, w.Name)
	}
	s.run.mu.Unlock()
	s.say("%s OK \"done\"\r\n", tag)
	return true
}
