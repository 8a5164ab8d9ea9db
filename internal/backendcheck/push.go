package backendcheck

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"os"
	"slices"
	"time"

	"murder/internal/cyrusconf"
	"murder/internal/imapclient"
)

// pushWait is how long an idle backend may take to report a message. Without idled it takes imapidlepoll, a minute.
const pushWait = 2 * time.Second

var (
	errNoIdle    = errors.New("it does not offer IDLE, so it cannot push new mail")
	errNotPushed = errors.New("a session in IDLE was not notified of a new message; without idled, clients see mail up to a minute late")
)

// Push tests idled, which needs an administrator. One session waits in a test inbox while another appends to it. A failure is
// only a notice, because no mail is at risk.
//
// Cyrus has no cheaper sign: ID says "idle = idled", and IDLE succeeds, whether or not idled runs (idle.c, idle_init and
// idle_start). From 3.10 on, only a change to a message wakes a session (imapd.c, cmd_idle).
func (t Target) Push(ctx context.Context) Result {
	const check = "idled"
	err := t.withInboxes(ctx, 1, func(ctx context.Context, _ *imapclient.Conn, inboxes []testInbox) error {
		began, user := time.Now(), inboxes[0].user
		return t.connect(ctx, user, func(ctx context.Context, writer *imapclient.Conn) error {
			wait := pushWait + 3*time.Since(began) // a busy backend gets longer
			return t.connect(ctx, user, func(ctx context.Context, reader *imapclient.Conn) error {
				return tryPush(ctx, reader, writer, wait)
			})
		})
	})

	switch {
	case errors.Is(err, errNoIdle):
		return result(check, Notice, "%v", err).fix(ImapdConf, "also check suppress_capabilities", "imapidlepoll: 60")
	case errors.Is(err, errNotPushed):
		entries := cyrusconf.Server{}.Entries()
		idled := entries[slices.IndexFunc(entries, func(e cyrusconf.Entry) bool { return e.Name == "idled" })]
		return result(check, Notice, "%v", err).fix(CyrusConf, "in DAEMON, unless the file has idled; then restart Cyrus", idled.String())
	case err != nil:
		return untested(check, err)
	}
	return result(check, OK, "new mail is pushed to clients")
}

func tryPush(ctx context.Context, reader, writer *imapclient.Conn, wait time.Duration) error {
	if !reader.Caps.Has("IDLE") {
		return errNoIdle
	}
	if _, err := reader.RunContext(ctx, "EXAMINE INBOX"); err != nil {
		return err
	}
	tag, err := reader.Send("IDLE")
	if err != nil {
		return err
	}
	if err := awaitLine(reader, "+", wait); err != nil {
		return fmt.Errorf("starting IDLE: %w", err)
	}

	// Only the second message counts: up to 3.8, imapd reads the mailbox and registers with idled after it has sent "+".
	const message = "From: murder-check@invalid\r\nSubject: backend check\r\n\r\nThis message tests IDLE.\r\n"
	var pushed error
	for i, limit := range []time.Duration{wait / 4, wait} {
		if _, err := writer.RunContext(ctx, fmt.Sprintf("APPEND INBOX {%d}\r\n%s", len(message), message)); err != nil {
			return err
		}
		pushed = awaitLine(reader, fmt.Sprintf("* %d EXISTS", i+1), limit)
	}

	// A session that hangs says nothing about idled.
	if _, err := reader.Net.Write([]byte("DONE\r\n")); err != nil {
		return err
	}
	if err := awaitLine(reader, tag+" ", wait); err != nil {
		return fmt.Errorf("ending IDLE: %w", err)
	}
	if _, err := reader.RunContext(ctx, "UNSELECT"); err != nil {
		return err
	}
	if errors.Is(pushed, os.ErrDeadlineExceeded) {
		return errNotPushed
	}
	return pushed
}

func awaitLine(c *imapclient.Conn, prefix string, limit time.Duration) error {
	const maxLine = 64 << 10
	c.Net.SetReadDeadline(time.Now().Add(limit))
	defer c.Net.SetReadDeadline(time.Time{})
	for {
		line, err := c.In.ReadResponse(maxLine)
		if err != nil || bytes.HasPrefix(line, []byte(prefix)) {
			return err
		}
	}
}
