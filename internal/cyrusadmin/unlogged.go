package cyrusadmin

import (
	"context"
	"errors"

	"murder/internal/mbox"
)

// SyncServer is a session with a backend's sync_server. Unlike imapd, that writes no sync log (Cyrus: sync_server.c, service_main).
type SyncServer interface {
	Pipeline(ctx context.Context, commands [][]byte) (accepted []bool)
	Close() error
}

// ApplyStates is Apply for folders without new records, in their order. It returns the refusals. What c.Unlogged does not accept is
// repeated through imapd.
func (c *Client) ApplyStates(ctx context.Context, folders []Folder) (refused map[mbox.Name]error, _ error) {
	var accepted []bool
	if c.Unlogged != nil && c.HasSieveFolders() {
		commands := [][]byte{[]byte("APPLY CAPABILITIES (SIEVE-MAILBOX)\r\n")}
		for _, f := range folders {
			commands = append(commands, append(f.appendTo([]byte("APPLY LOCAL_MAILBOX "), nil), "\r\n"...))
		}
		accepted = c.Unlogged.Pipeline(ctx, commands)[1:]
	}

	refused = map[mbox.Name]error{}
	for i, f := range folders {
		if accepted != nil && accepted[i] {
			continue
		}
		if err := c.Apply(ctx, f, nil); isRefusal(err) || errors.Is(err, ErrNoMailbox) || errors.Is(err, ErrChecksum) {
			refused[f.Name] = err
		} else if err != nil {
			return nil, err
		}
	}
	return refused, nil
}
