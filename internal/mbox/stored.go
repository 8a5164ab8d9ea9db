package mbox

// Stored says where a backend has put mail that is about to be acknowledged.
type Stored struct {
	Mailbox Name `json:"mailbox"`
	// Delivered marks an LMTP delivery. Sieve may then have chosen another mailbox.
	Delivered bool `json:"delivered,omitempty"`
	// Session is Cyrus's session ID, if no other message has it.
	Session string `json:"session,omitempty"`
}
