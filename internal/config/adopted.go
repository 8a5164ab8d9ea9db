package config

import (
	"maps"
	"slices"
	"strings"
)

// adoptedKeys do the work of a standalone server's options once its users connect to the frontends. The options that
// decide mailbox names are not among them, because backend join requires those to match.
const adoptedKeys = `namespace.imapmagicplus namespace.disable_user_namespace namespace.disable_shared_namespace
	namespace.calendarprefix namespace.addressbookprefix namespace.davdriveprefix namespace.davnotificationsprefix
	namespace.jmapuploadfolder namespace.jmapsubmissionfolder namespace.jmappushsubscriptionfolder
	namespace.jmapnotificationfolder namespace.sieve_folder users.pause
	imap.autocreate imap.idle_timeout imap.max_message imap.suppress_capabilities imap.specialusealways
	imap.max_per_user imap.max_per_address pop3.idle_timeout pop3.popsubfolders pop3.max_per_user pop3.max_per_address
	nntp.idle_timeout nntp.newsprefix nntp.max_per_user nntp.max_per_address http.idle_timeout
	lmtp.max_message lmtp.downcase_rcpt lmtp.fuzzy_mailbox_match lmtp.postuser lmtp.catchall
	lmtp.unknown_user_backend`

// Adopted has a frontend's values of adoptedKeys, in the form that Set takes. None is secret.
type Adopted = map[string]string

// Adopted returns the values that backend join compares with a server's options.
func (c *Config) Adopted() Adopted {
	keys := strings.Fields(adoptedKeys)
	_, values := comparableValues(c)
	maps.DeleteFunc(values, func(key, _ string) bool { return !slices.Contains(keys, key) })
	return values
}

// AdoptedInUse is Adopted without the protocols that this node does not serve.
func (c *Config) AdoptedInUse() Adopted {
	values := c.Adopted()
	maps.DeleteFunc(values, func(key, _ string) bool {
		switch section, _, _ := strings.Cut(key, "."); section {
		case "namespace", "users":
			return false
		case "lmtp":
			return !resolvesAddresses(c)
		default:
			return !c.Listens(section)
		}
	})
	return values
}
