package provision

import (
	"fmt"
	"strings"

	"murder/fsm"
	"murder/internal/mbox"
)

// Grant is an entry with a user's name in the ACL of a mailbox that is not theirs.
type Grant struct {
	Mailbox mbox.Name `json:"mailbox"`
	Rights  string    `json:"rights"`
	Denied  bool      `json:"denied,omitempty"` // negative rights
}

func (g Grant) identifier(user mbox.UserID) string {
	if g.Denied {
		return "-" + string(user)
	}
	return string(user)
}

// grantsOf takes one pass over the map. It includes deleted mailboxes, because an undelete brings their ACLs back.
func (d directory) grantsOf(users ...mbox.UserID) map[mbox.UserID][]Grant {
	if len(users) == 0 {
		return nil
	}
	grants := make(map[mbox.UserID][]Grant, len(users))
	for _, user := range users {
		grants[user] = nil
	}

	d.Ascend("", func(e mbox.Entry) bool {
		for id, rights := range e.ACL.Entries {
			id, denied := strings.CutPrefix(id, "-")
			user := mbox.UserID(id)
			if list, wanted := grants[user]; wanted && !e.Missing && fsm.MoveRoot(e.Name) != d.ns.Inbox(user) {
				grants[user] = append(list, Grant{e.Name, rights, denied})
			}
		}
		return true
	})
	return grants
}

func describeGrants(grants []Grant) (list []string) {
	for _, g := range grants {
		if g.Denied {
			g.Rights = "denied " + g.Rights
		}
		list = append(list, fmt.Sprintf("%s (%s)", g.Mailbox, g.Rights))
	}
	return list
}

// listGrants omits none, because the operator may have to grant them again.
func listGrants(grants []Grant) string { return strings.Join(describeGrants(grants), ", ") }

// auditRemoved returns the details of an audit record from which removed rights can be granted again.
func auditRemoved(grants []Grant) []string {
	if len(grants) == 0 {
		return nil
	}
	return []string{"rights removed on " + listGrants(grants)}
}
