package provision

import (
	"net/url"
	"slices"
	"strings"

	"murder/cluster/admin"
	"murder/cluster/admin/names"
	"murder/cluster/peer/outcome"
	"murder/internal/mbox"
)

// checkOneReading refuses a typed name for which newName has chosen one of two meanings. user.jane is the map's form,
// unless it is an existing user's login name. With a domain at its end it is just as much an address.
func (d directory) checkOneReading(typed string, name mbox.Name) error {
	typed = strings.TrimSpace(typed)
	if asShared, err := d.newName(typed, true); err == nil && asShared != name {
		if server, _ := d.parentServer(asShared); server != "" {
			return names.Ambiguous(d.ns, typed, name, asShared)
		}
	}

	asUser, _ := d.newName("user/"+typed, false) // empty if it is no login name
	_, exists := d.Get(asUser)
	if asUser.IsInbox() && asUser != name && (exists || d.ns.Virtual && strings.Contains(typed, "@")) {
		return names.Ambiguous(d.ns, typed, name, asUser)
	}
	return nil
}

// checkReachable refuses an inbox to which the frontends would not deliver its user's mail: see lmtp.Mapping.
func (d directory) checkReachable(name mbox.Name) error {
	if !name.IsInbox() {
		return nil
	}
	user, _ := d.ns.Owner(name)
	local, domain, qualified := strings.Cut(string(user), "@")
	lower := strings.ToLower(string(user))

	var why string
	switch {
	case qualified && !d.ns.Virtual:
		why = "without namespace.virtdomains, the domain of an address is ignored; write " + admin.ShellWord(local)
	case qualified && slices.Contains(strings.Split(domain, "."), ""):
		why = "its domain has a misplaced dot"
	case d.anyNodeHas("lmtp.postuser", local):
		why = "lmtp.postuser reserves that name for shared mailboxes; choose another"
	case lower != string(user) && d.anyNodeHas("lmtp.downcase_rcpt", "true"):
		why = "lmtp.downcase_rcpt converts addresses to lower case; write " + admin.ShellWord(lower)
	default:
		return nil
	}
	return outcome.Refuse("mail to %s would not reach an inbox of that name: %s", user, why)
}

// anyNodeHas looks at the settings that the nodes publish.
func (d directory) anyNodeHas(key, value string) bool {
	for n := range d.Nodes {
		published, _ := url.ParseQuery(n.Addressing()) // what cannot be parsed is not compared
		if hasSetting(published, key, value) {
			return true
		}
	}
	return false
}

func hasSetting(published url.Values, key, value string) bool {
	return strings.EqualFold(strings.Trim(published.Get(key), `"'`), value)
}
