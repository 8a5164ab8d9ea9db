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
	// emptiestEntry has the same for the file system that is least full.
	emptiestEntry = "/shared/vendor/cmu/cyrus-imapd/freespace/percent/most"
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
	spaces, err := c.readSpaces(ctx, spaceEntry)
	if err != nil {
		return Space{}, err
	}
	return spaces[0], nil
}

// FreeOnEachPartition is like FreeSpace, but returns the bytes that any partition can take. That is known only if they share a
// file system (partlist.c, partlist_local_find_freespace_most).
func (c *Client) FreeOnEachPartition(ctx context.Context) (int64, error) {
	spaces, err := c.readSpaces(ctx, spaceEntry, emptiestEntry)
	if err != nil {
		return 0, err
	}

	all, emptiest := spaces[0], spaces[1]
	if all.Total != emptiest.Total {
		return 0, fmt.Errorf("%s has partitions on several file systems", c.conn.Server)
	}
	return int64(all.Free * 1024), nil
}

func (c *Client) readSpaces(ctx context.Context, entries ...string) (spaces []Space, _ error) {
	defer c.conn.Net.Close()
	var commands []string
	for _, entry := range entries {
		commands = append(commands, `GETMETADATA "" `+entry)
	}
	commands = append(commands, endProcess)

	err := c.conn.Pipeline(ctx, slices.Values(commands), spaceTimeout, func(i int, untagged []string, _ *imapclient.StatusError) error {
		if i == len(entries) {
			return nil
		}
		if space, found := parseSpace(untagged, entries[i]); found {
			spaces = append(spaces, space)
		}
		return nil
	})
	switch {
	case len(spaces) == len(entries): // the last command gets no response
		return spaces, nil
	case err != nil:
		return nil, fmt.Errorf("%s does not report its free space: %w", c.conn.Server, err)
	}
	return nil, fmt.Errorf("%s does not report its free space", c.conn.Server)
}

func parseSpace(untagged []string, entry string) (Space, bool) {
	for _, line := range untagged {
		_, value, _ := strings.Cut(line, entry)
		free, total, _ := strings.Cut(strings.Trim(value, `" ()`), ";")
		f, err1 := strconv.ParseFloat(free, 64)
		t, err2 := strconv.ParseFloat(total, 64)
		if err1 == nil && err2 == nil {
			return Space{f, t}, true
		}
	}
	return Space{}, false
}
