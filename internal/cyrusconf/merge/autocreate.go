package merge

import (
	"regexp"
	"slices"
	"strings"

	"murder/internal/cyrusconf/syntax"
)

const autocreateQuota = "autocreate_quota"

// autocreateOption matches all options of Cyrus's autocreate, with a prefix or a deprecated name too (lib/imapoptions).
var autocreateOption = regexp.MustCompile(`(^|_)(auto(create|subscribe|sieve)|createonpost$)`)

// stopAutocreate turns off Debian's "autocreate_quota: 0". Alone, it gives only a bare inbox, which the cluster can create too.
//
// Cyrus: imapd.c, autocreate_inbox, also runs at the proxy login of a user whose inbox is on another backend. It creates the
// inbox, and deletes it when the RESERVE is refused. From 3.6.2 on, that leaves it open (mboxlist.c, mboxlist_update_entry, removes
// the record that annotate.c, annotate_delete_mailbox, needs), and cmdloop fails an assertion before it reads a command.
func (m *merger) stopAutocreate() {
	const why = "from Cyrus 3.6.2 on, it keeps users of other backends from opening mailboxes here"
	for _, e := range m.running("imapd") {
		o := m.lookup(e.scope(), autocreateQuota)
		related := func(other *syntax.Option) bool { return other != o && autocreateOption.MatchString(other.Key) }

		switch {
		case o == nil || strings.HasPrefix(o.Value, "-"):
		case o.Value != "0" || slices.ContainsFunc(m.options(e.conf), related):
			m.note("%s:%d: %s stays, because this server uses autocreate. But %s. See docs/reference/backends.md#autocreate.", o.File, o.Line, o.Key, why)
		default:
			m.note("%s:%d: %s changes from 0 to -1 (off), because %s. New users get an inbox from murderctl mailbox create, or "+
				"from the frontends with imap.autocreate.", o.File, o.Line, o.Key, why)
			m.set(e.scope(), autocreateQuota, "-1")
		}
	}
}
