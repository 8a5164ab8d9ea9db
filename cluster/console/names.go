package console

import (
	"strings"

	"murder/internal/mbox"
)

// display writes an internal mailbox name as people know it: an INBOX as its user, and others as an administrator's
// mail client shows them.
func (c *Console) display(internal string) string {
	name := mbox.Name(internal)
	if user, _ := c.cfg.Namespace.Owner(name); name.IsInbox() {
		return string(user)
	}
	domain, local := name.Split()
	if domain != "" {
		return c.folderName(string(local)) + "@" + domain
	}
	return c.folderName(string(local))
}

func (c *Console) folderName(internal string) string {
	if !c.cfg.Namespace.Dot {
		internal = strings.NewReplacer(".", "/", "^", ".").Replace(internal)
	}
	if decoded, err := mbox.DecodeUTF7(internal); err == nil {
		return strings.ReplaceAll(decoded, "\n", `\u000a`) // see visible
	}
	return internal
}

// A grantee is one entry of an ACL.
type grantee struct{ Identifier, Rights string }

// sharing lists the entries of a mailbox's ACL, except its owner's.
func (c *Console) sharing(name, acl string) (list []grantee) {
	owner, _ := c.cfg.Namespace.Owner(mbox.Name(name))
	for identifier, rights := range mbox.ACL(acl).Entries {
		if identifier != string(owner) {
			list = append(list, grantee{identifier, rights})
		}
	}
	return list
}
