package mbox

// Stored says where a backend has put mail that is about to be acknowledged.
type Stored struct {
	Mailbox Name `json:"mailbox"`
	// Subtree marks an upload, which may be in any mailbox below Mailbox too.
	Subtree bool `json:"subtree,omitempty"`
	// Delivered marks an LMTP delivery. Sieve may then have chosen another mailbox.
	Delivered bool `json:"delivered,omitempty"`
	// Session is Cyrus's session ID, if no other message has it.
	Session string `json:"session,omitempty"`
}
