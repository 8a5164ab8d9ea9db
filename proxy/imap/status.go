package imap

import (
	"bytes"
	"slices"
	"strings"

	"murder/internal/imapwire"
	"murder/internal/mbox"
)

// Cyrus 3.2 to 3.12 print MAILBOXID from freed memory if another STATUS item made them open the mailbox (statuscache_db.c:
// status_fill_mailbox keeps a pointer into it, and status_lookup_internal closes it). The ID is then garbage, and a line break in
// it ends the connection. On its own it comes from the mailbox list and is correct, so it is requested separately.

const idItem = "(MAILBOXID)"

// splitID returns a list of STATUS items without MAILBOXID, and idItem. If it lacks that item or has no other, it is
// returned as it is, with "".
func splitID(items string) (others, id string) {
	inner, opened := strings.CutPrefix(items, "(")
	inner, closed := strings.CutSuffix(inner, ")")
	all := strings.Split(inner, " ")
	rest := slices.DeleteFunc(all, func(item string) bool { return strings.EqualFold(item, "MAILBOXID") })
	if !opened || !closed || len(rest) == 0 || len(rest) == len(all) {
		return items, ""
	}
	return "(" + strings.Join(rest, " ") + ")", idItem
}

// joinID adds the item of the response to idItem to another STATUS response.
func joinID(others, id []byte) []byte {
	head, ok := bytes.CutSuffix(others, []byte(")\r\n"))
	at := bytes.LastIndex(id, []byte("MAILBOXID ("))
	if !ok || at < 0 {
		return others
	}
	return slices.Concat(head, []byte(" "), id[at:])
}

// passStatus is pass for a STATUS command that has been parsed up to its items.
func (s *session) passStatus(server mbox.Server, c *command) (x *exchange, err error) {
	items := strings.TrimPrefix(string(c.Rest()), " ")
	others, id := splitID(items)
	if id == "" {
		return s.pass(server, c, mbox.Stored{})
	}
	head := c.line[:len(c.line)-len(items)]
	var lines [2][]byte
	for i, part := range []string{others, id} {
		x = &exchange{tag: c.tag, stall: s.cfg.Limits.BackendReply, take: func(line []byte) bool {
			ours := bytes.HasPrefix(line, []byte("* STATUS "))
			if ours {
				lines[i] = bytes.Clone(line)
			}
			return ours
		}}
		err = s.ask(server, c.verb.idempotent, x, func(string) []byte { return slices.Concat(head, []byte(part+"\r\n")) })
		if st, _, _ := imapwire.ParseStatus(x.tagged); err != nil || st != imapwire.OK {
			return x, err
		}
	}
	s.writeRaw(joinID(lines[0], lines[1]))
	return x, nil
}
