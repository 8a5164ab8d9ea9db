package admin

import (
	"context"
	"strings"
	"time"
)

// Keys says how the cluster's authority and gossip key are.
type Keys struct {
	Authority string    `json:"authority"` // hash of its certificate
	Expires   time.Time `json:"expires"`
	// Step is how far they are being replaced, empty when they are not: trust, use, drop.
	Step string `json:"step,omitempty"`
	// Waits are the nodes that have not taken the step or, without one, could not take part.
	Waits []KeysWait `json:"waits,omitempty"`
}

// Waiting lists the nodes that are waited for, and why.
func (k Keys) Waiting() string {
	var who []string
	for _, w := range k.Waits {
		who = append(who, w.Node+" "+w.Why)
	}
	return strings.Join(who, "; ")
}

// KeysWait is why a node is waited for.
type KeysWait struct {
	Node string `json:"node"`
	Why  string `json:"why"`
}

// NodeKeys says which step a node has taken last.
type NodeKeys struct {
	Taken uint64 `json:"taken"`           // its index in the log
	Waits string `json:"waits,omitempty"` // why it has not taken the next
}

// RotateRequest asks for the next step.
type RotateRequest struct {
	Begin bool `json:"begin,omitempty"` // if the keys are not being replaced yet
}

// Rotator is what the handler needs of a node to replace the cluster's keys.
type Rotator interface {
	RotateKeys(context.Context, RotateRequest) (Keys, error)
}
