package mbox

// ChangeKind is what a command has changed, if it has added no mail.
type ChangeKind string

const (
	// ChangeMailbox is a change of flags, rights or metadata, an expunge, or the creation or removal of the name.
	ChangeMailbox ChangeKind = "mailbox"
	// ChangeQuota is a change of a quota root's limits.
	ChangeQuota ChangeKind = "quota"
	// ChangeUser is a change of the subscriptions, scripts or seen state of an inbox's owner. The inbox may be on another backend.
	ChangeUser ChangeKind = "user"
	// ChangeCollections is a change that an inbox's owner has made in calendars, address books or files, which may be anyone's.
	ChangeCollections ChangeKind = "collections"
)

// Stored says where a backend has put mail, or made another change, that is about to be acknowledged. A barrier waits for all
// earlier changes of the named mailboxes' owners. If it names none, it waits for all of the backend's changes.
type Stored struct {
	Mailbox Name `json:"mailbox"`
	// Subtree marks an upload, which may be in any mailbox below Mailbox too.
	Subtree bool `json:"subtree,omitempty"`
	// ID narrows Subtree to the mailbox with that unique ID, if the backend can find it.
	ID string `json:"id,omitempty"`
	// Delivered marks an LMTP delivery. Sieve may then have chosen another mailbox.
	Delivered bool `json:"delivered,omitempty"`
	// Session is Cyrus's session ID, if no other message has it.
	Session string `json:"session,omitempty"`
	// Change is empty for new mail.
	Change ChangeKind `json:"change,omitempty"`
}

// Anywhere stands for a change whose mailboxes are not known, or that belongs to the whole server.
var Anywhere = Stored{Change: ChangeMailbox}

// IsChange is false for new mail.
func (s Stored) IsChange() bool { return s.Change != "" }
