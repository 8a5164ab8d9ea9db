package imap

import (
	"fmt"
	"slices"
	"strings"

	"murder/internal/imapwire"
	"murder/internal/locate"
	"murder/internal/mbox"
	"murder/internal/placement"
)

// create executes CREATE. The parent's backend gets the mailbox; where there is no parent, the
// administrator's choice or the placement policy decides.
func (s *session) create(c *command) error {
	ext, err := c.mailbox()
	if err != nil {
		return err
	}
	want, params, err := s.createParams(c)
	if err != nil {
		return err
	}
	name, err := s.view.Internal(mbox.Extern(s.normalized(ext)))
	if err != nil {
		return errBadName
	}
	if err := s.vacant(name); err != nil {
		return err
	}
	before := s.cfg.Directory.View()
	servers, err := s.placesFor(name, want.Server())
	if err == nil {
		err = s.clearName(name, "")
	}
	if err == nil && len(mayGetDefaultACL(before, name)) == 0 { // after a referral, nothing would close it
		err = s.elsewhere(servers[0], ext)
	}
	if err != nil {
		return err
	}
	raw := appendName([]byte(c.tag+" CREATE"), ext)
	if part := want.Partition(); part != "" {
		raw = append(append(raw, ' '), part...)
	}
	raw = append(append(raw, params...), "\r\n"...)
	for i, server := range servers {
		x := &exchange{tag: c.tag, stall: s.cfg.Limits.BackendReply, changes: []mbox.Stored{changeOf(name)}}
		err := s.ask(server, false, x, func(string) []byte { return raw })
		if err != nil && !x.answered && x.done == nil && isDown(err) && i < len(servers)-1 {
			continue // never connected: the next candidate will do
		}
		if err != nil {
			return err
		}
		s.special.forget()
		public := s.closeNewShared(before, server, name) // also after NO, which can leave new parents
		if mupdateFailed(x.tagged) {
			s.rollBack(server, mbox.Entry{}, name)
			return refusalOf(x.tagged)
		}
		if public != nil {
			return public
		}
		if st, _, _ := imapwire.ParseStatus(x.tagged); st == imapwire.No && s.outgrown(name, server) {
			return errMoving
		}
		return s.conclude(c, x)
	}
	return no("UNAVAILABLE", "No server for new mailboxes can be reached now")
}

// vacant refuses a name that is taken. The backend's own reservation decides between two who want one
// name; this is courtesy, and brings the map up to date.
func (s *session) vacant(name mbox.Name) error {
	e, err := s.confirm(name)
	switch {
	case err == nil && s.visible(e):
		return no("ALREADYEXISTS", "Mailbox already exists")
	case err == nil:
		return errPermission
	case err == error(errNoMailbox):
		return nil
	}
	return err
}

// createParams reads what follows the name: an administrator's "server", "server!partition" or
// "partition" as a word, or the parameter list of RFC 4466, of which SERVER is for us.
//
// Cyrus: its frontend takes the word for a partition and, without a parent, dies.
func (s *session) createParams(c *command) (want mbox.Location, params string, err error) {
	if c.AtEnd() {
		return "", "", nil
	}
	if !c.Accept(' ') {
		return "", "", fmt.Errorf("%w: unexpected argument", imapwire.ErrSyntax)
	}
	if c.Peek() != '(' {
		word, err := c.Astring(false)
		if err != nil {
			return "", "", err
		}
		if err := c.Finish(); err != nil {
			return "", "", err
		}
		if !s.admin {
			return "", "", no("NOPERM", "Only administrators can choose a server")
		}
		want, err := s.location(word)
		return want, "", err
	}
	items, err := c.List()
	if err != nil {
		return "", "", err
	}
	var server, partition string
	var others []string
	for i := 0; i+1 < len(items); i += 2 {
		switch strings.ToUpper(items[i]) {
		case "SERVER":
			server = items[i+1]
		case "PARTITION":
			partition = items[i+1]
		default:
			if !isTag([]byte(items[i])) {
				return "", "", fmt.Errorf("%w: %.40q is not a known parameter", imapwire.ErrSyntax, items[i])
			}
			value := items[i+1]
			if !c.Nested[i+1] {
				value = imapwire.Astring(value)
			}
			others = append(others, items[i]+" "+value)
		}
	}
	if len(items)%2 != 0 {
		return "", "", fmt.Errorf("%w: a parameter lacks its value", imapwire.ErrSyntax)
	}
	if (server != "" || partition != "") && !s.admin {
		return "", "", no("NOPERM", "Only administrators can choose a server")
	}
	if server != "" && !s.srv.knows(mbox.Server(server)) {
		return "", "", no("NONEXISTENT", "No such server")
	}
	if partition != "" && !isTag([]byte(partition)) {
		return "", "", no("CANNOT", "Invalid partition name")
	}
	if len(others) > 0 {
		params = " (" + strings.Join(others, " ") + ")"
	}
	if server == "" && partition == "" {
		return "", params, nil
	}
	return mbox.At(mbox.Server(server), partition), params, nil
}

// location reads an administrator's "server", "server!partition", "!partition" or "partition". A
// server must be known, so that a slip of the pen moves nothing.
func (s *session) location(word string) (mbox.Location, error) {
	server, partition, both := strings.Cut(word, "!")
	if partition != "" && !isTag([]byte(partition)) {
		return "", no("CANNOT", "Invalid partition name")
	}
	switch {
	case server == "" && partition != "":
		return mbox.At("", partition), nil
	case s.srv.knows(mbox.Server(server)):
		return mbox.At(mbox.Server(server), partition), nil
	case both:
		return "", no("NONEXISTENT", "No such server")
	case !s.srv.awaitTables(s.cfg.Directory.View()):
		return "", no("UNAVAILABLE", "The list of partitions is not ready yet, try again")
	case s.srv.hasPartition(word):
		return mbox.At("", word), nil
	}
	return "", no("NONEXISTENT", "No such server or partition")
}

func (srv *Server) knows(server mbox.Server) bool {
	return slices.Contains(srv.cfg.Backends.All(), server)
}

// hasPartition reports whether any mailbox lies on a partition of that name.
func (srv *Server) hasPartition(partition string) bool {
	for server := range srv.follow.population() {
		if srv.follow.holds(mbox.At(server, partition)) {
			return true
		}
	}
	return false
}

// placesFor returns the servers that may get a new mailbox, the best first.
func (s *session) placesFor(name mbox.Name, want mbox.Server) ([]mbox.Server, error) {
	e, found, err := s.ancestor(name)
	if err != nil {
		return nil, err
	}
	if found {
		server := e.Location.Server()
		if want != "" && want != server {
			return nil, no("CANNOT", "The parent mailbox is on another server")
		}
		return []mbox.Server{server}, nil
	}
	if !s.admin {
		return nil, errPermission
	}
	if want != "" {
		return []mbox.Server{want}, nil
	}
	list := s.srv.place.order(s.srv, name)
	switch {
	case len(list) > 0:
		return list, nil
	case s.cfg.Placement.Policy == placement.Explicit:
		return nil, no("CANNOT", "Specify the server: CREATE name server")
	}
	return nil, s.srv.noPlace()
}

// noPlace says why no server can get a new mailbox.
func (srv *Server) noPlace() error {
	if len(srv.cfg.Backends.All()) == 0 {
		return no("UNAVAILABLE", "No server is known yet: none is configured, and none has authenticated to MUPDATE")
	}
	return no("UNAVAILABLE", "No server accepts new mailboxes now: all eligible ones are being drained or have missing mailboxes")
}

// ancestor returns the nearest mailbox above name. One that is being moved is waited for: what is made meanwhile belongs
// where that arrives.
func (s *session) ancestor(name mbox.Name) (above mbox.Entry, found bool, err error) {
	view := s.cfg.Directory.View()
	for {
		parent, more := name.Parent()
		if !more {
			return mbox.Entry{}, false, nil
		}
		if e, ok := view.Get(parent); ok && listable(e) {
			if locate.In(view, parent).Status != locate.Found {
				e, err = s.find(parent)
			}
			return e, err == nil, err
		}
		name = parent
	}
}

// outgrown reports whether what is above name has left a server, which refuses to make anything below it therefore.
func (s *session) outgrown(name mbox.Name, server mbox.Server) bool {
	if s.barrier() != nil {
		return false
	}
	above, found, err := s.ancestor(name)
	return err != nil || found && !s.srv.same(above.Location.Server(), server)
}
