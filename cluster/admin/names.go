package admin

// ResolveNames is served by package names.
var ResolveNames = Endpoint[TypedNames, TypedNames]{Method: "POST", Path: "/v1/names", Access: AccessAdmin, ReadOnly: true,
	Summary: "Convert names of backends and mailboxes, as people type them, to those that the other routes take."}

// TypedNames are names of backends and mailboxes. A response has, in the same places, the names that the cluster uses, and
// "" for one that it does not know.
type TypedNames struct {
	Backends  []string `json:"backends,omitempty"`
	Mailboxes []string `json:"mailboxes,omitempty"`
	Users     bool     `json:"users,omitempty"` // a user's name stands for their INBOX
	// Ambiguous, in a response, explains each typed mailbox name that has two readings.
	Ambiguous map[string]string `json:"ambiguous,omitempty"`
}
