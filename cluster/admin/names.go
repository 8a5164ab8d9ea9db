package admin

import (
	"context"
	"net/http"
)

// PathNames is the route that resolves typed names.
const PathNames = "/v1/names"

// TypedNames are names of backends and mailboxes. A response has, in the same places, the names that the cluster uses, and
// "" for one that it does not know.
type TypedNames struct {
	Backends  []string `json:"backends,omitempty"`
	Mailboxes []string `json:"mailboxes,omitempty"`
	Users     bool     `json:"users,omitempty"` // a user's name stands for their INBOX
	// Ambiguous, in a response, explains each typed mailbox name that has two readings.
	Ambiguous map[string]string `json:"ambiguous,omitempty"`
}

// Resolve converts names as people type them.
func (c *Client) Resolve(ctx context.Context, typed TypedNames) (TypedNames, error) {
	return Call[TypedNames](ctx, c, http.MethodPost, PathNames, typed)
}
