package admin

import (
	"crypto/sha256"
	"encoding/hex"
	"fmt"
)

// Plan is what a command would change.
type Plan struct {
	Command string `json:"command"` // "mailbox remove-record"
	// Subject is what the command is about, such as a mailbox or a node. Plans for different subjects are
	// independent of each other.
	Subject string   `json:"subject,omitempty"`
	Summary string   `json:"plan"`  // for people; it may mention things that vary, and is not part of the digest
	Changes []Change `json:"steps"` // "changes" is a count in RestoreReport
	// Fingerprint is the node's digest of changes that are too many to list.
	Fingerprint string `json:"-"`
	// AsOf is the log index of a plan that can be applied later while leaving everything newer alone; otherwise 0.
	AsOf uint64 `json:"-"`
}

// Change is one step of a plan.
type Change struct {
	Action string `json:"action"`
	Name   string `json:"name,omitempty"` // a mailbox, a node or a backend
	From   string `json:"from,omitempty"`
	To     string `json:"to,omitempty"`
	// Index is the log index at which the object last changed. It distinguishes a record from a later one of the same name.
	Index uint64 `json:"index,omitempty"`
	Count int    `json:"count,omitempty"` // if the change stands for many
}

// Digest identifies the changes of a plan.
func (p Plan) Digest() string {
	h := sha256.New()
	fmt.Fprintf(h, "%q\n", p.Fingerprint)
	for _, c := range p.Changes {
		fmt.Fprintf(h, "%q %q %q %q %d %d\n", c.Action, c.Name, c.From, c.To, c.Index, c.Count)
	}
	return hex.EncodeToString(h.Sum(nil))
}
