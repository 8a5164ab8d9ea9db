package imap

import (
	"strings"

	"murder/internal/mbox"
)

// magicPlus records the suffix of a login name such as "user+" or "user+dav". Cyrus: imapmagicplus.
type magicPlus struct {
	ns     *mbox.Namespace
	suffix string
}

// User implements auth.LoginNames.
func (m *magicPlus) User(login string) (user string) {
	user, m.suffix = m.ns.CutPlus(login)
	return user
}

// onlySubscribed reports whether LIST implies the option SUBSCRIBED. Cyrus: getlistargs.
func (m *magicPlus) onlySubscribed() bool { return m.suffix == "+" }

// dav reports whether LIST includes calendars and address books.
func (m *magicPlus) dav() bool { return strings.EqualFold(m.suffix, "+dav") }
