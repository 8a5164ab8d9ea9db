package relay

import (
	"bytes"
	"errors"
	"io"
	"time"

	"github.com/prometheus/client_golang/prometheus"

	"murder/internal/csync"
)

var errCannotStore = errors.New("the replica cannot store mail; see murderctl doctor")

// transfer is the policy and the output of a session's csync.Uploader.
type transfer struct {
	*linker
	session *session
	conn    *csync.Replica
	bytes   prometheus.Counter
	tested  bool // the current command has a test file
}

func (c *session) newTransfer(conn *csync.Replica) *transfer {
	return &transfer{linker: newLinker(&c.links, c.replica), session: c, conn: conn, bytes: c.metrics.bytes.WithLabelValues(string(c.backend))}
}

// Upload implements csync.UploadPolicy.
func (t *transfer) Upload(f csync.File) (testSize int64, content io.Writer) {
	if !t.conn.SkipsFiles {
		return 0, t.read(f)
	}

	fits := t.session.spendSpace(t.replica, f.Size)
	switch {
	case f.Size <= bufferedSize:
	case !fits:
		testSize = f.Size + testMargin
	case !t.tested:
		testSize, t.tested = shortTest, true
	}
	return testSize, t.read(f)
}

// forwarded takes the commands that have just been passed on.
func (t *transfer) forwarded(requests []csync.Request) {
	for _, r := range requests {
		t.follow(r)
		t.tested = false
	}
}

func (t *transfer) Write(data []byte) (int, error) {
	if err := t.session.checkLease(); err != nil { // a test file can delay the rest of its command
		return 0, err
	}

	t.session.dialogue.extend(time.Now()) // a large test file on a slow link is no silence
	n, err := t.conn.Write(data)
	t.bytes.Add(float64(n))
	return n, err
}

// abandon disconnects a replica that has failed to store a file. sync_client would otherwise upload each user's mail in turn.
// It returns when the session ends.
func (c *session) abandon(client io.Writer, replica *csync.Replica) error {
	c.mu.Lock()
	c.historyOf(c.replica).space.fail(time.Now())
	c.mu.Unlock()

	close(c.abandoned)
	abort(replica.Socket)
	c.dialogue.answered()
	if _, err := io.WriteString(client, heldResponse(errCannotStore)); err != nil {
		return err
	}
	<-c.ctx.Done()
	return errCannotStore
}

func (c *session) isAbandoned() bool {
	select {
	case <-c.abandoned:
		return true
	default:
		return false
	}
}

// refuseRest fails the commands of an abandoned session as hold does, so that Cyrus keeps its sync log. It delays the retry.
func (c *session) refuseRest(client io.ReadWriter, unread []byte) error {
	c.dialogue.answered()
	c.worked.Store(true)
	commands := c.dialogue.commands       // only this goroutine uses it
	_, responded := commands.Unfinished() // by abandon

	in, buf := io.MultiReader(bytes.NewReader(unread), client), make([]byte, bufferSize)
	for {
		n, err := in.Read(buf)
		for _, command := range commands.Scan(buf[:n]) {
			switch {
			case responded:
				responded = false
			case command.Verb() != "NOOP":
				_, err = io.WriteString(client, c.respondHeld(command, errCannotStore))
			default:
				if err = c.inspect(command.Request()); err == nil {
					_, err = io.WriteString(client, "OK Noop completed\r\n")
				}
			}
		}
		if err != nil {
			return err
		}
	}
}
