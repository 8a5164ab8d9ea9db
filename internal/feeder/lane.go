package feeder

import (
	"bufio"
	"context"
	"errors"
	"fmt"
	"io"
	"maps"
	"os"
	"slices"
	"strings"
	"sync/atomic"
	"time"

	"murder/internal/csync"
	"murder/internal/cyrusadmin"
	"murder/internal/feeder/queue"
)

// A batch is a log file that ends with the deletion of a user who cannot exist, which Cyrus does last (sync_support.c,
// sync_do_reader). The lane withholds the response to that command until the next file is in place,
// so sync_client neither sleeps nor holds a lock meanwhile (sync_client.c, do_daemon_work).

const (
	bufferSize = 32 << 10
	accepted   = "OK success\r\n"
)

var (
	errGaveUp   = errors.New("sync_client has given up")
	errDeferred = errors.New("a mailbox is locked")
)

// lane passes the commands of one sync_client to the relay.
type lane struct {
	*process
	relay   *csync.Conn
	uploads *uploads
	// pipelines is off for a retry, so that Cyrus and the relay see each refusal in its place, and can repair it.
	pipelines bool

	commands, responses *csync.Reader
	toClient, toRelay   *bufio.Writer
	parked              bool // sync_client waits for the response to the end of a batch
	owed                int  // responses that sync_client has got early

	silentSince atomic.Pointer[time.Time] // set while it waits for a command
}

func newLane(p *process, relay *csync.Conn, u *uploads, pipelines bool) *lane {
	return &lane{process: p, relay: relay, uploads: u, pipelines: pipelines,
		commands: csync.NewReader(p.conn, bufferSize), responses: csync.NewReader(relay, bufferSize),
		toClient: bufio.NewWriterSize(p.conn, bufferSize), toRelay: bufio.NewWriterSize(relay, bufferSize)}
}

func batchText(lines []string) []byte {
	return []byte(strings.Join(append(slices.Clip(lines), cyrusadmin.BarrierEntry), "\n") + "\n")
}

// replicate runs a batch. It returns the refused commands that sync_client has not repeated with success. After an error, the
// lane must be closed.
func (l *lane) replicate(ctx context.Context, b queue.Batch) (refused []csync.Request, _ error) {
	defer context.AfterFunc(ctx, func() { l.relay.Close() })()
	if l.parked {
		if err := os.WriteFile(l.log, batchText(b.Lines), 0o640); err != nil {
			return nil, err
		}
		if err := l.respond(accepted); err != nil {
			return nil, err
		}
	}
	l.parked = false

	ended, refusals := make(chan struct{}), map[csync.Request]bool{}
	defer close(ended)
	for !l.parked {
		if err := l.nextCommand(ctx, slices.Contains(b.Owners, ""), ended, refusals); err != nil {
			return nil, err
		}
	}

	if l.hasDeferred() {
		return nil, errDeferred
	}
	return slices.Collect(maps.Keys(refusals)), l.toRelay.Flush()
}

// hasDeferred is true if Cyrus has logged a locked mailbox again. On a named channel it then continues as after a success
// (sync_support.c, do_mailboxes), even with the deletion of a renamed user's old name.
func (l *lane) hasDeferred() bool {
	_, err := os.Lstat(l.log)
	return !errors.Is(err, os.ErrNotExist)
}

func (l *lane) nextCommand(ctx context.Context, shared bool, batch <-chan struct{}, refusals map[csync.Request]bool) error {
	l.silentSince.Store(new(time.Now()))
	piece, line, whole, err := l.commands.Next()
	l.silentSince.Store(nil)
	if err != nil {
		return fmt.Errorf("sync_client has exited: %w", err)
	}

	switch r := line.Request(); {
	case isEnd(r) && !shared: // otherwise the relay first waits for a rename in progress
		l.parked = true
		return nil
	case strings.HasPrefix(r.Kind, "APPLY UN") && l.hasDeferred():
		return errDeferred
	case r.Kind == "APPLY RESERVE":
		guids := reserved(line.Head)
		isNew := l.uploads.claim(ctx, guids, batch)
		if isNew && l.pipelines && reserveOne.MatchString(line.Head) {
			return l.respond("* MISSING (" + guids[0] + ")\r\n" + accepted)
		}
	}

	_, err = l.toRelay.Write(piece)
	if err == nil && !whole {
		line, err = l.commands.CopyLine(l.toRelay)
	}
	if err != nil {
		return err
	}
	return l.finishCommand(line.Request(), refusals)
}

func isEnd(r csync.Request) bool {
	return r.Kind == cyrusadmin.BarrierEnd && r.User == cyrusadmin.BarrierUser
}

// finishCommand follows a command that has been passed on. The mailbox that follows an upload gets its real response, so
// sync_client never takes a change for done that is not.
func (l *lane) finishCommand(r csync.Request, refusals map[csync.Request]bool) error {
	switch {
	case isEnd(r):
		l.parked, l.owed = true, l.owed+1
		return l.collectOwed()
	case l.pipelines && (r.Kind == "APPLY MESSAGE" || r.Kind == "RESTART"):
		l.owed++
		return l.respond(accepted)
	}

	if err := l.collectOwed(); err != nil {
		return err
	}
	status, err := l.copyResponse(l.toClient)
	switch {
	case r.Kind == "NOOP": // sync_client.c, do_daemon
		return errGaveUp
	case err != nil:
		return err
	case isRefusal(r, status):
		refusals[r] = true
	default:
		delete(refusals, r)
	}
	return l.toClient.Flush()
}

// isRefusal is false for an extension that an older replica lacks, and for something absent that is read or deleted.
func isRefusal(r csync.Request, status csync.Line) bool {
	mayBeAbsent := strings.HasPrefix(r.Kind, "GET ") || strings.HasPrefix(r.Kind, "APPLY UN")
	absent := mayBeAbsent && strings.Contains(status.Head, "IMAP_MAILBOX_NONEXISTENT")
	return status.Verb() != "OK" && !absent && r.Kind != "APPLY CAPABILITIES"
}

func (l *lane) collectOwed() error {
	if err := l.toRelay.Flush(); err != nil {
		return err
	}

	for ; l.owed > 0; l.owed-- {
		status, err := l.copyResponse(io.Discard)
		if err != nil {
			return err
		}
		if status.Verb() != "OK" {
			return fmt.Errorf("the replica responds with %.200q", status.Head)
		}
	}
	return nil
}

// copyResponse returns its last line.
func (l *lane) copyResponse(out io.Writer) (csync.Line, error) {
	for {
		line, err := l.responses.CopyLine(out)
		if err != nil {
			return line, fmt.Errorf("the relay has closed the connection: %w", err)
		}
		if line.Verb() != "*" {
			return line, nil
		}
	}
}

func (l *lane) respond(text string) error {
	_, err := io.WriteString(l.conn, text)
	return err
}

// close returns when sync_client has exited. The relay takes an end without EXIT for a crash.
func (l *lane) close() {
	if l.parked {
		_, _ = io.WriteString(l.relay, "EXIT\r\n") // it may be closed already
		_ = l.respond(accepted)                    // or sync_client logs an IOERROR (sync_support.c, sync_parse_response)
	}
	l.relay.Close()
	l.stop()
}
