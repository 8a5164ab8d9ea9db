package relay

import (
	"errors"
	"io"
	"maps"
	"slices"
	"time"

	"murder/internal/csync"
	"murder/internal/mbox"
)

// A lane is a session like any other, with these exceptions. The feeder confirms its batches, so it carries no barriers. And
// failures are counted for each owner, so that one user's do not delay the others.

var errUploadRefused = errors.New("the replica has refused an upload")

// failures are the failed sessions of one sync_client, or of one owner's retries.
type failures struct {
	stuck   stuck
	crashes crashes
	role    csync.Role
	began   time.Time // the latest session
}

func (c *session) isLane() bool { return c.role.Kind != "" }

// failuresOf returns the series that a session continues, and needs s.mu. The first failure in a lane is in none.
func (h *history) failuresOf(role csync.Role) *failures {
	if role.Kind == csync.RoleLane {
		return &failures{}
	}

	maps.DeleteFunc(h.failures, func(_ csync.Role, f *failures) bool {
		return f.role.Kind == csync.RoleRetry && time.Since(f.began) > crashesKept && time.Since(f.stuck.last) > crashesKept
	})
	if h.failures[role] == nil {
		h.failures[role] = &failures{role: role}
	}
	h.failures[role].began = time.Now()
	return h.failures[role]
}

// currentFailures returns the series that go on, oldest first, and needs s.mu.
func (h *history) currentFailures(now time.Time) (list []*failures) {
	for _, f := range h.failures {
		if f.stuck.current(now) {
			list = append(list, f)
		}
	}
	slices.SortFunc(list, func(a, b *failures) int { return a.stuck.first.Compare(b.stuck.first) })
	return list
}

// impact says what a series keeps from the replica.
func (f *failures) impact(backend mbox.Server) string {
	if f.role.Kind == csync.RoleRetry {
		return "No later change of " + describeOwner(f.role.Owner) + " is replicated, so those would be lost with the disks of " + string(backend) + "."
	}
	return string(backend) + " has no working replica: no later change is replicated, so new mail would be lost with its disks."
}

// oneAtATime is the input of a lane that pipelines its commands. It passes on each when the previous one has its response.
// After a refused upload it ends, because sync_server aborts on a mailbox whose file it lacks.
type oneAtATime struct {
	io.Writer
	session *session
	in      *csync.Reader

	previous *csync.Request // until it has its response
	refusals int            // the dialogue's before that command
}

func (c *session) newOneAtATime(client io.ReadWriter) *oneAtATime {
	return &oneAtATime{Writer: client, session: c, in: csync.NewReader(client, bufferSize)}
}

// Read needs a buffer of bufferSize.
func (o *oneAtATime) Read(buf []byte) (int, error) {
	piece, line, ended, err := o.in.Next()
	if err != nil {
		return 0, err
	}

	if c := o.session; o.previous != nil {
		select {
		case <-c.responded:
		case <-c.abandoned:
			return 0, errCannotStore
		case <-c.ctx.Done():
			return 0, io.EOF
		}

		_, refusals := c.dialogue.current()
		if refusals != o.refusals && o.previous.Kind == "APPLY MESSAGE" {
			return 0, errUploadRefused
		}
		o.previous, o.refusals = nil, refusals
	}

	if ended {
		o.previous = new(line.Request())
	}
	return copy(buf, piece), nil
}
