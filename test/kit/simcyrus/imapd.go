package simcyrus

import (
	"errors"
	"fmt"
	"strings"

	"murder/internal/mbox"
)

// session is a connection to imapd. Its methods follow the cmd_ functions of imapd.c.
type session struct {
	*process
	out      *stream
	line     string // the present command
	viewer   mbox.Viewer
	selected *selection
	code     string // for the tagged OK
}

const (
	capabilities         = "IMAP4rev1 LITERAL+ ID"
	capabilitiesLoggedIn = capabilities + " ACL RIGHTS=kxten NAMESPACE UIDPLUS UNSELECT CHILDREN LIST-EXTENDED LIST-STATUS METADATA" +
		" OBJECTID MAILBOX-REFERRALS X-REPLICATION X-SIEVE-MAILBOX"
)

var commands = map[string]func(*session, value) error{
	"NAMESPACE": (*session).namespace, "LIST": (*session).list, "STATUS": (*session).status, "GETMETADATA": (*session).getMetadata,
	"GETACL": (*session).getACL, "SETACL": (*session).setACL, "DELETEACL": (*session).setACL,
	"CREATE": (*session).createMailbox, "LOCALCREATE": (*session).createMailbox, "DELETE": (*session).deleteMailbox,
	"RENAME": (*session).renameMailbox, "SUBSCRIBE": (*session).changeSubscription, "UNSUBSCRIBE": (*session).changeSubscription,
	"XFER": (*session).xfer, "MUPDATEPUSH": (*session).pushMailbox,
	"SELECT": (*session).selectMailbox, "EXAMINE": (*session).selectMailbox, "UNSELECT": (*session).unselect,
	"APPEND": (*session).appendMessage, "FETCH": (*session).fetch, "STORE": (*session).storeFlags, "COPY": (*session).copyMessages,
	"EXPUNGE": (*session).expunge, "UID": (*session).byUID,
	"GETQUOTA":     func(*session, value) error { return errors.New("Quota root does not exist") },
	"GETQUOTAROOT": (*session).getQuotaRoot,
}

// serveIMAP follows cmdloop.
func serveIMAP(p *process, out *stream) {
	s := &session{process: p, out: out}
	out.send("* OK [CAPABILITY " + s.capabilities() + "] " + string(p.cfg.Name) + " Cyrus IMAP 3.6.1 server ready")
	for {
		line, err := out.readLine()
		if err != nil {
			return
		}

		tag, rest, _ := strings.Cut(line, " ")
		if strings.EqualFold(rest, "LOGOUT") {
			out.send("* BYE LOGOUT received\r\n" + tag + " OK Completed")
			out.flush()
			return
		}
		s.line, s.code = rest, ""
		status := s.run(parse(rest))
		out.send(tag + " " + status)
	}
}

func (s *session) capabilities() string {
	if s.user == "" {
		return capabilities + " AUTH=PLAIN SASL-IR"
	}
	return capabilitiesLoggedIn + " MUPDATE=mupdate://" + s.option("mupdate_server", "") + "/"
}

// run returns the status of a command.
func (s *session) run(words value) string {
	verb := words.at(0).upper()
	if replication, ok := strings.CutPrefix(verb, "SYNC"); ok {
		return s.replicate(s.out, replication, words.at(1).upper(), words.at(2))
	}

	var err error
	switch {
	case verb == "CAPABILITY":
		s.out.send("* CAPABILITY " + s.capabilities())
	case verb == "ID":
		s.out.send(`* ID ("name" "Cyrus IMAPD" "version" "3.6.1")`)
	case verb == "NOOP":
		s.reportChanges()
	case verb == "LOGIN":
		err = s.login(encodePlain(words.at(1).text, words.at(2).text))
	case verb == "AUTHENTICATE":
		err = s.login(words.at(2).text)
	case s.user == "":
		return "BAD Please login first"
	case commands[verb] == nil:
		err = s.notModelled(s.line)
	default:
		err = commands[verb](s, words)
	}

	if err != nil {
		return "NO " + err.Error()
	}
	return "OK " + s.code + "Completed"
}

func (s *session) login(response string) error {
	name, ok := s.authenticate(response)
	user, err := s.cfg.Namespace.Canonical(name)
	if name == "anyone" {
		user, err = "anyone", nil
	}
	if !ok || err != nil {
		return errors.New("authentication failure")
	}

	s.user = user
	s.viewer = s.cfg.Namespace.View(user, s.isAdmin(), false)
	s.code = "[CAPABILITY " + s.capabilities() + "] "
	return nil
}

func (s *session) isAdmin() bool { return s.user == Admin }

// internal also accepts an internal name in the place of a shared one (mboxname.c, mbname_intname).
func (s *session) internal(name value) mbox.Name {
	if n, err := s.viewer.Internal(mbox.Extern(name.text)); err == nil {
		return n
	}
	return mbox.Name(strings.ReplaceAll(strings.TrimPrefix(name.text, "Shared Folders/"), "/", "."))
}

func (s *session) external(name mbox.Name) string {
	ext, _ := s.viewer.External(name)
	return s.out.quote(string(ext))
}

// require hides a mailbox from a user who may not look it up. The owner has the rights of implicit_owner_rights, and an
// administrator may look up and administer (cmd_myrights).
func (s *session) require(e entry, right mbox.Rights) error {
	rights := e.acl.RightsOf(s.user, nil)
	if s.isAdmin() || s.viewer.Owns(e.name) {
		rights |= mbox.Lookup | mbox.Administer
	}
	switch {
	case rights.Has(right):
		return nil
	case rights.Has(mbox.Lookup):
		return errDenied
	}
	return errNonexistent
}

func (s *session) openWith(name value, right mbox.Rights, write bool) (entry, *mailbox, error) {
	e, m, err := s.open(s.internal(name), write)
	if err == nil {
		err = s.require(e, right)
	}
	return e, m, err
}

func (s *session) namespace(value) error {
	separator := string(s.viewer.Separator())
	space := func(prefix string) string {
		if prefix != "" {
			prefix = strings.TrimSuffix(prefix, separator) + separator
		}
		return fmt.Sprintf("((%q %q))", prefix, separator)
	}

	other, shared := s.viewer.Prefixes()
	personal := "NIL"
	if prefix, _ := s.viewer.Personal(); s.disk.entries[s.viewer.Inbox()].kind == present {
		personal = space(prefix)
	}
	s.out.send("* NAMESPACE " + personal + " " + space(other) + " " + space(shared))
	return nil
}

func (s *session) list(words value) error {
	separator := string(s.viewer.Separator())
	patterns := words.at(2).texts()
	switch {
	case words.at(1).at(0).upper() == "SPECIAL-USE": // no folder has one
		return nil
	case words.at(1).isList:
		return s.notModelled(s.line)
	case len(patterns) == 0:
		s.out.send(fmt.Sprintf(`* LIST (\Noselect) %q ""`, separator))
		return nil
	}

	pattern := mbox.CompilePattern(words.at(1).text, patterns[0], s.viewer.Separator())
	for _, e := range s.entries(func(e entry) bool { return e.kind == present && s.require(e, mbox.Lookup) == nil }) {
		if ext, visible := s.viewer.External(e.name); !visible || !pattern.Match(ext) {
			continue
		}
		s.out.send(fmt.Sprintf("* LIST () %q %s", separator, s.external(e.name)))
		if items := words.at(4).get("STATUS"); items.isList {
			_ = s.sendStatus(e, items.texts()) // LIST leaves out what it cannot read
		}
	}
	return nil
}

func (s *session) status(words value) error {
	e, err := s.lookup(s.internal(words.at(1)))
	if err == nil {
		err = s.require(e, mbox.Read)
	}
	if err != nil {
		return err
	}
	return s.sendStatus(e, words.at(2).texts())
}

// sendStatus opens no mailbox for what its entry has (statuscache_db.c, status_lookup_mbentry).
func (s *session) sendStatus(e entry, items []string) error {
	var values []string
	for _, item := range items {
		switch item {
		case "UIDVALIDITY":
			values = append(values, fmt.Sprint(item, " ", e.validity))
		case "MAILBOXID":
			values = append(values, item+" ("+e.id+")")
		case "MESSAGES":
			_, m, err := s.open(e.name, false)
			if err != nil {
				return err
			}
			values = append(values, fmt.Sprint(item, " ", len(m.live())))
		default:
			return s.notModelled(s.line)
		}
	}
	s.out.send("* STATUS " + s.external(e.name) + " (" + strings.Join(values, " ") + ")")
	return nil
}

// getMetadata opens the mailbox for writing before it tests the rights (annotate.c, annotate_state_set_scope).
func (s *session) getMetadata(words value) error {
	const prefix = "/shared/vendor/cmu/cyrus-imapd/"
	name, wanted := words.at(1), words.at(2).text
	switch {
	case name.isList: // a user's entries of the server, of which there are none
		return nil
	case wanted == prefix+"freespace/total", wanted == prefix+"freespace/percent/most":
		s.out.send(`* METADATA "" (` + wanted + ` "90000000;100000000")`)
		return nil
	}

	e, m, err := s.openWith(name, mbox.Lookup, true)
	if err != nil {
		return err
	}
	size := 0
	for _, r := range m.live() {
		size += r.size
	}
	text, known := map[string]string{prefix + "partition": partition, prefix + "size": fmt.Sprint(size)}[wanted]
	if !known {
		return s.notModelled(s.line)
	}
	s.out.send(fmt.Sprintf("* METADATA %s (%s %q)", s.external(e.name), wanted, text))
	return nil
}

func (s *session) getQuotaRoot(words value) error {
	e, _, err := s.openWith(words.at(1), mbox.Lookup, false)
	if err == nil {
		s.out.send("* QUOTAROOT " + s.external(e.name))
	}
	return err
}

func (s *session) getACL(words value) error {
	e, err := s.lookup(s.internal(words.at(1)))
	switch {
	case err != nil:
		return err
	case e.moving:
		return errMoved
	}
	if err := s.require(e, mbox.Administer); err != nil {
		return err
	}

	line := "* ACL " + s.external(e.name)
	for who, rights := range e.acl.Entries {
		line += " " + s.out.quote(who) + " " + rights
	}
	s.out.send(line)
	return nil
}

func (s *session) setACL(words value) error {
	e, _, err := s.openWith(words.at(1), mbox.Administer, true)
	if err != nil {
		return err
	}
	return s.setRights(e.name, words.at(2).text, words.at(3).text)
}

func (s *session) changeSubscription(words value) error {
	s.subscribe(s.user, s.internal(words.at(1)), words.at(0).upper() == "SUBSCRIBE")
	return nil
}
