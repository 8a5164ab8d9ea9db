package simcyrus

import (
	"fmt"
	"strings"

	"murder/internal/mbox"
)

// This file follows the functions of sync_support.c that sync_server and imapd share.

// serveSync follows sync_server.c, cmdloop.
func serveSync(p *process, s *stream) {
	s.send("* SASL PLAIN\r\n* SIEVE-MAILBOX\r\n* OK " + string(p.cfg.Name) + " Cyrus sync server 3.6.1")
	for {
		line, err := s.readLine()
		if err != nil {
			return
		}

		switch words := parse(line); words.at(0).upper() {
		case "AUTHENTICATE":
			user, ok := p.authenticate(words.at(2).text)
			if !ok || user != Admin {
				s.send("NO authentication failure")
				continue
			}
			p.user = Admin
			s.send("OK Success (no protection)")
		case "NOOP":
			s.send("OK Noop completed")
		case "EXIT":
			s.send("OK Finished")
			s.flush()
			return
		default:
			s.send(p.replicate(s, words.at(0).upper(), words.at(1).upper(), words.at(2)))
		}
	}
}

// replicate runs a command, and returns its status line.
func (p *process) replicate(s *stream, verb, kind string, arg value) string {
	kind, local := strings.CutPrefix(kind, "LOCAL_")
	if kind == "MESSAGE" {
		p.awaitUnlocked(storageKey)
	}
	var err error
	switch {
	case p.user != Admin:
		return "BAD Unrecognized command"
	case verb == "RESTART":
		clear(p.staged)
		return "OK Restarting"
	case kind == "MESSAGE" && p.spool != SpoolWorking: // dlist.c, reservefile
		return "BAD Extra arguments to Syncapply"
	case verb == "GET":
		err = p.get(s, kind, arg)
	case verb == "APPLY":
		err = p.apply(s, kind, arg, change{local: local, force: true, replicated: true})
	case verb == "RESTORE":
		err = p.restore(parseFolder(arg), local)
	default:
		err = p.notModelled(verb)
	}

	if strings.HasSuffix(kind, "MAILBOX") && verb != "GET" || kind == "RENAME" || err != nil {
		p.logf(fmt.Sprintf("%s %s %s%s%s: %v", verb, kind, arg.text, arg.get("MBOXNAME").text, arg.get("NEWMBOXNAME").text, err))
	}
	return syncResponse(err)
}

// get follows sync_get.
func (p *process) get(s *stream, kind string, arg value) error {
	switch kind {
	case "MAILBOXES":
		for _, name := range arg.texts() {
			_ = p.sendFolder(s, p.disk.entries[mbox.Name(name)]) // sync_get_mailboxes ignores it
		}
	case "UNIQUEIDS":
		for _, id := range arg.texts() {
			if r := p.disk.ids[id]; !r.deleted {
				_ = p.sendFolder(s, p.disk.entries[r.name]) // likewise
			}
		}
	case "FULLMAILBOX":
		e, m, err := p.open(mbox.Name(arg.text), false)
		if err != nil {
			return err
		}
		f := describe(e, m)
		f.records = m.records
		s.send("* MAILBOX " + s.formatFolder(f, true))
	case "USER":
		return p.sendUser(s, mbox.UserID(arg.text))
	case "META":
		p.sendSubscriptions(s, mbox.UserID(arg.text))
	case "FETCH":
		return p.sendFile(s, arg)
	case "ANNOTATION":
		for _, a := range p.annotationsOf(mbox.Name(arg.text)) {
			s.send("* ANNOTATION " + s.formatNote(mbox.Name(arg.text), a))
		}
	case "QUOTA":
	default:
		return p.notModelled("GET " + kind)
	}
	return nil
}

// sendFolder follows sync_mailbox_byentry.
func (p *process) sendFolder(s *stream, e entry) error {
	if e.holdsScripts() && !p.showsSieve {
		return nil
	}

	f := folder{entry: e}
	if e.kind != intermediate {
		e, m, err := p.open(e.name, false)
		if err != nil {
			return ignoreMissing(err)
		}
		f = describe(e, m)
	}
	s.send("* MAILBOX " + s.formatFolder(f, false))
	return nil
}

// sendUser follows sync_get_user.
func (p *process) sendUser(s *stream, user mbox.UserID) error {
	for _, e := range p.userTree(user, present, intermediate) {
		if err := p.sendFolder(s, e); err != nil {
			return err
		}
	}
	if len(p.userTree(user, present)) > 0 {
		p.sendSubscriptions(s, user)
	}
	return nil
}

func (p *process) sendSubscriptions(s *stream, user mbox.UserID) {
	var names []string
	for _, name := range p.disk.subscriptions[user] {
		names = append(names, s.quote(string(name)))
	}
	if len(names) > 0 {
		s.send("* LSUB (" + strings.Join(names, " ") + ")")
	}
}

// sendFile follows sync_get_message, which needs no mailbox, and dlist.c, printfile.
func (p *process) sendFile(s *stream, arg value) error {
	m := p.disk.directories[arg.get("UNIQUEID").text]
	if m == nil || p.spool == SpoolGone {
		return errNonexistent
	}

	switch text, guid := m.files[uint32(arg.get("UID").number())], arg.get("GUID").text; {
	case text == "":
		return errNonexistent
	case guidOf(text) != guid:
		s.send("* MESSAGE NIL")
	default:
		s.send("* MESSAGE " + formatFile(guid, text))
	}
	return nil
}

// annotationsOf returns those of the server if the name is empty.
func (p *process) annotationsOf(name mbox.Name) []annotation {
	if name == "" {
		return p.disk.serverNotes
	}
	if _, m, err := p.open(name, false); err == nil {
		return m.annotations
	}
	return nil
}

func (s *stream) formatNote(name mbox.Name, a annotation) string {
	return fmt.Sprintf("%%(MBOXNAME %s ENTRY %s USERID %s VALUE %s)", s.quote(string(name)), s.quote(a.entry), s.quote(a.user), s.quote(a.value))
}

// apply follows sync_apply.
func (p *process) apply(s *stream, kind string, arg value, how change) error {
	name := mbox.Name(arg.get("MBOXNAME").text)
	switch kind {
	case "CAPABILITIES":
		p.showsSieve = true
		s.send("* ENABLED (SIEVE-MAILBOX)")
	case "MESSAGE":
		for _, file := range arg.items {
			p.staged[file.guid] = file.text
		}
	case "RESERVE":
		p.reserveFiles(s, arg.get("MBOXNAME").texts(), arg.get("GUID").texts())
	case "MAILBOX":
		return p.applyMailbox(parseFolder(arg), how.local)
	case "EXPUNGE":
		return p.applyExpunge(name, arg.get("UNIQUEID").text, arg.get("UID").items)
	case "RENAME":
		from, to := mbox.Name(arg.get("OLDMBOXNAME").text), mbox.Name(arg.get("NEWMBOXNAME").text)
		defer p.lockOwners(from, to)()
		return p.rename(from, to, how)
	case "UNMAILBOX":
		defer p.lockOwner(mbox.Name(arg.text))()
		return p.remove(mbox.Name(arg.text), how)
	case "UNUSER":
		return p.removeUser(mbox.UserID(arg.text), how)
	case "SUB", "UNSUB":
		p.subscribe(mbox.UserID(arg.get("USERID").text), name, kind == "SUB")
	case "ANNOTATION", "UNANNOTATION":
		return p.annotate(name, parseAnnotation(arg))
	case "UNSIEVE", "UNACTIVATE_SIEVE": // there is no script to change
		return p.ensureSieveFolder(mbox.UserID(arg.get("USERID").text))
	default:
		return p.notModelled("APPLY " + kind)
	}
	return nil
}

// ensureSieveFolder follows sieve_db.c, sieve_ensure_folder.
func (p *process) ensureSieveFolder(user mbox.UserID) error {
	name := p.cfg.Namespace.Inbox(user) + sieveFolder
	defer p.lockOwner(name)()
	if p.disk.entries[name].kind == present {
		return nil
	}
	_, err := p.create(entry{name: name}, 0, change{})
	return err
}

// reserveFiles follows sync_apply_reserve.
func (p *process) reserveFiles(s *stream, names, guids []string) {
	held := map[string]string{}
	for _, name := range names {
		if _, m, err := p.open(mbox.Name(name), false); err == nil && p.spool == SpoolWorking {
			for _, r := range m.records {
				if text := m.files[r.uid]; text != "" {
					held[r.guid] = text
				}
			}
		}
	}

	var missing []string
	for _, guid := range guids {
		if held[guid] != "" {
			p.staged[guid] = held[guid]
		}
		if p.staged[guid] == "" {
			missing = append(missing, guid)
		}
	}
	if len(missing) > 0 {
		s.send("* MISSING (" + strings.Join(missing, " ") + ")")
	}
}

// annotate follows annotate.c, write_entry.
func (p *process) annotate(name mbox.Name, a annotation) error {
	if name == "" {
		p.disk.serverNotes = setAnnotation(p.disk.serverNotes, a)
		p.logChange(logEntry{kind: "ANNOTATION"})
		return nil
	}

	_, m, err := p.open(name, true)
	if err == nil {
		m.annotations = setAnnotation(m.annotations, a)
		p.logMailbox(name)
	}
	return err
}
