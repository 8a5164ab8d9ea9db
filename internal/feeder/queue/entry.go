package queue

import (
	"fmt"
	"strings"

	"murder/internal/imapwire"
	"murder/internal/mbox"
)

// Entry is a line of Cyrus's sync log (sync_log.h).
type Entry struct {
	Line string // without its line feed
	// Owners are two different ones if the entry must be replicated together with the changes of both.
	Owners   [2]mbox.UserID
	Renames  bool
	Names    [2]string // its arguments, or the only one twice
	Whole    bool      // it stands for all of a user's mailboxes
	NonMail  bool      // it names a calendar, an address book or the like
	Appended mbox.Name // the mailbox, if it has new mail
	// Alone replaces Line in a retry, if that also names another owner's mailbox, which may be the cause of the failure.
	Alone string
}

// Parse reads a line as Cyrus does (sync_log.c, sync_log_reader_getitem; sync_support.c, sync_do_reader).
func Parse(line string, ns mbox.Namespace) (Entry, error) {
	kind, rest, _ := strings.Cut(strings.TrimSuffix(line, "\r"), " ")
	p := imapwire.Parser{Data: []byte(rest)}
	first, err := p.Astring(true)
	second := first
	if err == nil && p.Accept(' ') {
		second, err = p.Astring(true)
	}
	if err != nil || !p.AtEnd() || strings.ContainsAny(kind, `"()`) {
		return Entry{}, fmt.Errorf("%.200q is not an entry of the sync log", line)
	}

	e, kind := Entry{Line: line, Names: [2]string{first, second}}, strings.ToUpper(kind)
	e.NonMail = !ns.IsMail(mbox.Name(first)) || !ns.IsMail(mbox.Name(second))
	switch strings.TrimPrefix(kind, "UN") {
	case "USER", "META", "SIEVE", "SEEN", "SUB":
		e.Owners = [2]mbox.UserID{mbox.UserID(first), mbox.UserID(first)}
	default: // also a kind of a later release
		e.Owners = [2]mbox.UserID{ns.SyncOwner(mbox.Name(first)), ns.SyncOwner(mbox.Name(second))}
	}

	switch {
	case kind == "RENAME":
		e.Renames = true
	case kind == "USER":
		e.Whole = true
	case kind == "APPEND":
		e.Appended = mbox.Name(first)
	case kind == "DOUBLEMAILBOX" && e.Owners[0] != e.Owners[1]: // the source of a copy is named only to save the upload
		e.Owners[0], e.Alone = e.Owners[1], "MAILBOX "+quote(second)
	}
	return e, nil
}

// Line returns the line that Cyrus should have logged for a change, or "" if that is not known.
func Line(s mbox.Stored, ns mbox.Namespace) string {
	kind, name := "MAILBOX", string(s.Mailbox)
	switch {
	case s.Delivered, s.Subtree, s.Change == mbox.ChangeCollections, s.Mailbox.Validate() != nil:
		return ""
	case s.Change == mbox.ChangeQuota:
		kind = "QUOTA"
	case s.Change == mbox.ChangeUser:
		kind, name = "META", string(ns.SyncOwner(s.Mailbox))
	}

	if name == "" {
		return ""
	}
	return kind + " " + quote(name)
}

// quote writes a name as Cyrus does (sync_log.c, sync_quote_name), so that a repeated line is recognized.
func quote(name string) string {
	if name != "" && !strings.ContainsAny(name, "\\\"{} \t()") {
		return name
	}
	return `"` + escapes.Replace(name) + `"`
}

var escapes = strings.NewReplacer(`\`, `\\`, `"`, `\"`, `{`, `\{`, `}`, `\}`)
