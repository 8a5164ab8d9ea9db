package relay

import (
	"context"
	"crypto/sha256"
	"errors"
	"fmt"
	"strconv"
	"strings"

	"murder/internal/cyrusadmin"
	"murder/internal/mbox"
)

// A backend that is restored from a backup would bring revoked rights back to its replica, and its old tombstones would delete
// newer folders there (sync_support.c, do_folders). So the leader keeps a rising number in its markers: the restore counter. The
// replica gets it only from the backend, so a backend with a lower one has lost data. Each direction of a pair has its own.

// ErrRestored means that a backend's restore counter is lower than its replica's.
var ErrRestored = errors.New("the backend has older data than its replica, as after a restore from a backup")

// CounterMarker returns a marker that carries a backend's restore counter, which is in milliseconds. 0.5.0 reads and writes
// only the seconds. nonce has no "-".
func CounterMarker(backend mbox.Server, counter int64, nonce string) string {
	return fmt.Sprintf("m%d-%03d_%s%s", counter/1000, counter%1000, nonce, counterSuffix(backend))
}

func counterSuffix(backend mbox.Server) string {
	return fmt.Sprintf("_%.6x", sha256.Sum256([]byte(backend)))
}

// Counter returns a backend's highest restore counter in some markers, or 0.
func Counter[S ~string](backend mbox.Server, markers ...S) (highest int64) {
	suffix := counterSuffix(backend)
	for _, marker := range markers {
		text, own := strings.CutSuffix(string(marker), suffix)
		seconds, rest, _ := strings.Cut(strings.TrimPrefix(text, "m"), "-")
		milliseconds, _, precise := strings.Cut(rest, "_")
		if !precise {
			milliseconds = "000"
		}
		if n, err := strconv.ParseInt(seconds+milliseconds, 10, 64); err == nil && own {
			highest = max(highest, n)
		}
	}
	return highest
}

// Stamp is the marker that Raft records (package restored): a counter in milliseconds, and the log index at that time. Unlike the
// pair's counter, it also rises without a working replica. It names no server, because a backup can come from either one of a pair.
type Stamp struct {
	Counter int64
	Index   uint64
}

const stampFormat = "r%d-%d"

// Marker returns the subscription that stands for a stamp.
func (s Stamp) Marker() mbox.Name { return mbox.Name(fmt.Sprintf(stampFormat, s.Counter, s.Index)) }

// LatestStamp returns the highest stamp in some markers, or the zero Stamp.
func LatestStamp[S ~string](markers ...S) (latest Stamp) {
	for _, marker := range markers {
		var s Stamp
		if _, err := fmt.Sscanf(string(marker), stampFormat, &s.Counter, &s.Index); err == nil && s.Counter > latest.Counter {
			latest = s
		}
	}
	return latest
}

// checkCounter runs at every login, because a restore ends all connections. A backend that cannot be read is refused too:
// sync_client also runs while Cyrus is stopped.
func (c *session) checkCounter() error {
	// The replica is read first, because the counter may rise in between.
	atReplica, err := c.readCounter(c.replica)
	if err != nil || atReplica == 0 {
		return err
	}
	atBackend, err := c.readCounter(c.backend)
	if err != nil {
		return err
	}

	if atBackend < atReplica {
		return fmt.Errorf("%w; see murderctl doctor", ErrRestored)
	}
	return nil
}

// readCounter does not use the session's connection to the replica. It would have to enable a capability there that the
// backend may lack (see cyrusadmin.Client.Subscriptions).
func (c *session) readCounter(server mbox.Server) (counter int64, err error) {
	err = c.query(c.ctx, server, func(ctx context.Context, client *cyrusadmin.Client) error {
		markers, err := client.Subscriptions(ctx, MarkerUser)
		counter = Counter(c.backend, markers...)
		return err
	})
	if err != nil {
		return 0, fmt.Errorf("the test for a restored backend needs the IMAP port of %s: %w", server, err)
	}
	return counter, nil
}
