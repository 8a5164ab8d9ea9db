package imap

import (
	"strings"

	"murder/internal/imapwire"
)

// replace executes REPLACE (RFC 8508). The backend does it if it can, has both mailboxes and is not synchronous; else the new
// message is appended first, and the old one removed when the other is safe.
func (s *session) replace(c *command) error {
	p := imapwire.Parser{Data: c.line, Pos: c.args}
	p.Accept(' ')
	set, err := p.Astring(true) // "*" is the last message
	if err != nil {
		return s.refuseLiteral(c, err)
	}
	seq := c.args
	c.args = p.Pos
	ext, head, err := s.firstArg(c)
	if err != nil {
		return err
	}
	to, err := s.findTarget(c, s.look, ext)
	if err != nil {
		return err
	}
	if s.srv.same(to.Location.Server(), s.sel.at.server) && s.sel.at.caps.Has("REPLACE") && !s.cfg.Replication.Synchronous(s.sel.at.server) {
		x, err := s.appendAt(s.sel.at.server, to.Name, c, head, c.args)
		if err != nil {
			return err
		}
		return s.tagged(c, x)
	}
	if strings.Trim(set, "0123456789*") != "" {
		return s.refuseLiteral(c, bad("REPLACE takes one message"))
	}
	if err := s.mayCopy(to, true); err != nil {
		return s.refuseLiteral(c, err)
	}
	defer s.sel.at.postponeDrain()() // as in copyAcross
	uid, err := s.uidOf(strings.TrimSuffix(c.name, "REPLACE") + "FETCH" + string(head[seq:c.args]) + " (UID)")
	if err != nil {
		return s.refuseLiteral(c, err)
	}
	start := c.tag + " APPEND"
	x, err := s.appendAt(to.Location.Server(), to.Name, c, append([]byte(start), head[c.args:]...), len(start))
	if err != nil {
		return err
	}
	st, code, _ := imapwire.ParseStatus(x.tagged)
	if st != imapwire.OK {
		return s.tagged(c, x)
	}
	if code != "" {
		s.writeRaw([]byte("* OK [" + code + "] Replacement stored\r\n"))
	}
	return s.sel.at.removeCopied(formatSet([]uint32{uid}))
}

// uidOf runs a FETCH of the UID of one message of the selected mailbox.
func (s *session) uidOf(fetch string) (uid uint32, err error) {
	x := &exchange{all: true, take: func(line []byte) bool {
		m, _ := parseSurvey(line)
		if uid == 0 {
			uid = m.uid
		}
		return m.uid != 0 && m.flags == "" // with flags it is news
	}}
	if err := s.sel.at.run(x, fetch); err != nil {
		return 0, err
	}
	if st, _, _ := imapwire.ParseStatus(x.tagged); st != imapwire.OK {
		return 0, refusalOf(x.tagged)
	}
	if uid == 0 {
		return 0, no("", "No such message")
	}
	return uid, nil
}
