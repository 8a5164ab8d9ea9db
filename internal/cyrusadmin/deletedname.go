package cyrusadmin

import (
	"fmt"
	"time"

	"murder/internal/mbox"
)

// NameIfDeleted returns the name that a folder would have after its deletion at a time, shortened if that is too long.
func (c *Client) NameIfDeleted(name mbox.Name, at time.Time) mbox.Name {
	return safeDeletedName(c.ns, name, fmt.Sprintf("%08X", at.Unix()))
}
