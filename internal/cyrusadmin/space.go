package cyrusadmin

import (
	"context"
	"fmt"
	"slices"
	"strconv"
	"strings"
	"time"

	"murder/internal/imapclient"
)

// Space is the disk space of all partitions of a backend, in KiB.
type Space struct{ Free, Total float64 }

const (
	// spaceEntry is the server annotation in which Cyrus reports Space as "free;total".
	spaceEntry = "/shared/vendor/cmu/cyrus-imapd/freespace/total"
	// endProcess makes imapd close its databases and exit, instead of waiting for its next client. Cyrus 3.2 to 3.12:
	// imapparse.c, getint32 calls fatal("num too big"), which calls shut_down. master does not count the exit of a busy
	// process against the service (master.c, reap_child). No valid command ends the process.
	endProcess   = "EXAMINE {99999999999}"
	spaceTimeout = 10 * time.Second
)

// FreeSpace returns the backend's disk space, and closes the connection. Cyrus logs an error for each call, so call it rarely.
//
// The process that responds must serve nobody afterwards. Cyrus: the query calls srand(time(NULL)) (partlist.c,
// partlist_initialize), and without libuuid unique IDs come from rand() (lib/util.c, makeuuid). Processes that were queried
// in the same second would give different users' new folders the same ID and directory. Both commands go in one write, so
// the process also exits if we crash.
func (c *Client) FreeSpace(ctx context.Context) (Space, error) {
	defer c.conn.Net.Close()
	var space Space
	found := false
	commands := slices.Values([]string{`GETMETADATA "" ` + spaceEntry, endProcess})
	err := c.conn.Pipeline(ctx, commands, spaceTimeout, func(i int, untagged []string, _ *imapclient.StatusError) error {
		if i == 0 {
			space, found = parseSpace(untagged)
		}
		return nil
	})
	switch {
	case found: // the second command gets no response
		return space, nil
	case err != nil:
		return Space{}, fmt.Errorf("%s does not report its free space: %w", c.conn.Server, err)
	}
	return Space{}, fmt.Errorf("%s does not report its free space", c.conn.Server)
}

func parseSpace(untagged []string) (Space, bool) {
	for _, line := range untagged {
		_, value, _ := strings.Cut(line, spaceEntry)
		free, total, _ := strings.Cut(strings.Trim(value, `" ()`), ";")
		f, err1 := strconv.ParseFloat(free, 64)
		t, err2 := strconv.ParseFloat(total, 64)
		if err1 == nil && err2 == nil {
			return Space{f, t}, true
		}
	}
	return Space{}, false
}
