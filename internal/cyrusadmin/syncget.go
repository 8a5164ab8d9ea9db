package cyrusadmin

import (
	"bufio"
	"context"
	"errors"
	"fmt"
	"slices"
	"strconv"
	"strings"
	"time"

	"murder/internal/imapclient"
	"murder/internal/mbox"
)

// syncBatch is how many names one SYNCGET asks for.
const syncBatch = 500

// ErrNoMailbox means that the backend has no such mailbox.
var ErrNoMailbox = errors.New("no such mailbox")

// Mailbox is a mailbox that the backend has opened.
type Mailbox struct {
	Name      mbox.Name
	Partition string
	ACL       mbox.ACL
	UniqueID  string
	// intermediate marks a level of the hierarchy that is no mailbox.
	intermediate bool
}

// Message is a message that has not been expunged.
type Message struct {
	GUID    string // the hash of its content
	Arrived time.Time
}

// Describe returns those of the named mailboxes that the backend can open. It proves that a mailbox is there, never that
// it is gone. Cyrus: sync_support.c, sync_mailbox_byentry, silently omits #sieve, mailboxes that are being moved or are on
// another server, and those that it cannot open.
func (c *Client) Describe(ctx context.Context, names []mbox.Name) (map[mbox.Name]Mailbox, error) {
	names, err := c.openable(ctx, names)
	if err != nil {
		return nil, err
	}

	found := map[mbox.Name]Mailbox{}
	for batch := range slices.Chunk(names, syncBatch) {
		cmd := imapclient.NewCommand("SYNCGET MAILBOXES (")
		for i, name := range batch {
			if i > 0 {
				cmd.Text(" ")
			}
			cmd.Quoted(string(name))
		}
		if err := c.syncGet(ctx, cmd.Text(")"), func(m Mailbox) { found[m.Name] = m }, func(Message) {}); err != nil {
			return nil, err
		}
	}
	return found, nil
}

// Messages calls each for every message of a mailbox. Unlike STATUS and EXAMINE, it needs no right in the mailbox's ACL.
func (c *Client) Messages(ctx context.Context, name mbox.Name, each func(Message)) (m Mailbox, err error) {
	err = c.syncGet(ctx, imapclient.NewCommand("SYNCGET FULLMAILBOX ").Quoted(string(name)), func(got Mailbox) { m = got }, each)
	// Cyrus: sync_support.c, sync_response, puts the error's symbol before its text.
	if refusal, ok := errors.AsType[*imapclient.StatusError](err); ok && strings.Contains(refusal.Text, "IMAP_MAILBOX_NONEXISTENT") {
		return m, ErrNoMailbox
	}
	if err == nil && m.Name == "" {
		err = fmt.Errorf("%w: SYNCGET returned nothing for %s", imapclient.ErrProtocol, name)
	}
	return m, err
}

func (c *Client) syncGet(ctx context.Context, cmd *imapclient.Command, mailbox func(Mailbox), message func(Message)) error {
	cmd.NonSync, cmd.IdleTimeout = true, idleTimeout
	in := bufio.NewReader(nil)
	return c.conn.Stream(ctx, cmd, func(r *imapclient.Response) error {
		const head = "* MAILBOX "
		if !strings.HasPrefix(r.Head(), head) {
			return nil
		}
		in.Reset(r)
		d := &dlist{in: in}
		if err := d.expect(head); err != nil {
			return err
		}
		m, err := readMailbox(d, message)
		if err == nil && !m.intermediate {
			mailbox(m)
		}
		return err
	})
}

// readMailbox reads what sync_prepare_dlists in Cyrus's sync_support.c writes.
func readMailbox(d *dlist, message func(Message)) (m Mailbox, err error) {
	var name, acl, kind string
	fields := map[string]*string{"MBOXNAME": &name, "ACL": &acl, "MBOXTYPE": &kind, "PARTITION": &m.Partition, "UNIQUEID": &m.UniqueID}
	err = d.pairs(func(key string) (err error) {
		switch field := fields[key]; {
		case field != nil:
			*field, err = d.text()
			return err
		case key == "RECORD":
			return d.list(func() error { return readMessage(d, message) })
		}
		return d.skip()
	})
	m.Name, m.ACL, m.intermediate = mbox.Name(name), mbox.ACL(acl), strings.Contains(kind, "i") // mboxlist_mbtype_to_string
	return m, err
}

func readMessage(d *dlist, message func(Message)) error {
	var m Message
	expunged := false
	err := d.pairs(func(key string) (err error) {
		switch key {
		case "GUID":
			m.GUID, err = d.text()
			return err
		case "INTERNALDATE":
			text, err := d.text()
			if err != nil {
				return err
			}
			seconds, err := strconv.ParseInt(text, 10, 64)
			m.Arrived = time.Unix(seconds, 0).UTC()
			return err
		case "FLAGS":
			return d.list(func() error {
				flag, err := d.text()
				expunged = expunged || flag == `\Expunged`
				return err
			})
		}
		return d.skip()
	})
	if err == nil && !expunged {
		message(m)
	}
	return err
}
