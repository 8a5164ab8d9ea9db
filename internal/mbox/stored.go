package mbox

// Stored says where a backend has put mail that is about to be acknowledged.
type Stored struct {
	Mailbox Name `json:"mailbox"`
	// Delivered marks an LMTP delivery. Sieve may then have chosen any folder of the user whose inbox Mailbox is.
	Delivered bool `json:"delivered,omitempty"`
	// Session is Cyrus's ID of that LMTP transaction, if its reply had one.
	Session string `json:"session,omitempty"`
}
