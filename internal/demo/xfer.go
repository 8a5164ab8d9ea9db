package demo

import (
	"bufio"
	"context"
	"errors"
	"fmt"
	"net"
	"slices"
	"strings"
	"time"

	"github.com/emersion/go-imap/v2"

	"murder/internal/imapwire"
	"murder/internal/mbox"
)

const peerTimeout = time.Minute // for each command at another backend

// xfer moves a user, or one shared mailbox. Cyrus: imapd.c, cmd_xfer.
func (c *adminConn) xfer(args []value) error {
	return c.locked(args[0], func(n mbox.Name) error {
		subject := "MAILBOX " + imapwire.Quote(args[0].text)
		owner, owned := c.b.cfg.Namespace.Owner(n)
		if owned {
			subject = "USER " + string(owner)
		}
		var err error
		switch {
		case owned && !n.IsInbox():
			err = no("", "Operation is not supported on mailbox")
		case len(args) > 2 && args[2].text != partition:
			err = no("", "Bad protocol")
		default:
			err = c.transfer(n, owner, mbox.Server(args[1].text))
		}
		if err != nil {
			fmt.Fprintf(&c.out, "* NO %s (%s)\r\n", subject, reason(err))
			return err
		}
		fmt.Fprintf(&c.out, "* OK %s\r\n", subject)
		return nil
	})
}

// transfer takes Cyrus's steps (imapd.c, do_xfer): deactivate the names, bring the target's copy up to date, have the target
// activate it, delete the original. owner is "" for a shared mailbox.
func (c *adminConn) transfer(root mbox.Name, owner mbox.UserID, to mbox.Server) (err error) {
	b := c.b
	p, err := b.dial(to)
	if err != nil {
		return no("", "no connection to server")
	}
	defer p.conn.Close()
	names := []mbox.Name{root}
	if owner != "" {
		names = b.tree(root)
	}
	defer func() {
		if err != nil {
			for _, n := range names {
				err = errors.Join(err, b.activate(n))
			}
		}
	}()
	for _, n := range names {
		if err := b.publish(func(ctx context.Context, r Registrar, at mbox.Location) error { return r.Deactivate(ctx, n, at) }); err != nil {
			return err
		}
	}
	if err := b.replicate(p, names, owner); err != nil {
		return err
	}
	for _, n := range slices.Backward(names) { // the inbox last
		name, _ := c.wire().External(n)
		if _, err := p.run("MUPDATEPUSH", str(name)); err != nil {
			return err
		}
	}
	b.drop(names...)
	if owner != "" {
		b.dropUser(owner)
	}
	return nil
}

// replicate sends what the peer's copy lacks, and removes what it has in excess.
func (b *Backend) replicate(p *peer, names []mbox.Name, owner mbox.UserID) error {
	query := []value{str("MAILBOXES"), strs(names)}
	if owner != "" {
		query = []value{str("USER"), str(owner)}
	}
	responses, err := p.run("SYNCGET", query...)
	if err != nil {
		return err
	}
	var updates [][]value
	update := func(verb string, arg value) { updates = append(updates, []value{str(verb), arg}) }
	subscription := func(n mbox.Name) value { return value{}.with("USERID", str(owner)).with("MBOXNAME", str(n)) }
	copies := map[mbox.Name]value{}
	for _, v := range responses["MAILBOX"] {
		n, same := mbox.Name(v.get("MBOXNAME").text), false
		if b.peek(n, func(f *folder) { same = f.id == v.get("UNIQUEID").text }) == nil && same {
			copies[n] = v
		} else {
			update("LOCAL_UNMAILBOX", str(n))
		}
	}
	for _, n := range names {
		err := b.peek(n, func(f *folder) {
			if f.describe(false).String() == copies[n].String() {
				return
			}
			files := list()
			for _, m := range f.live {
				if m.uid > imap.UID(copies[n].get("LAST_UID").number()) {
					files.items = append(files.items, file(m.body))
				}
			}
			update("MESSAGE", files)
			update("LOCAL_MAILBOX", f.describe(true))
		})
		if err != nil {
			return err
		}
	}
	for _, old := range responses["LSUB"] {
		for _, n := range old.items {
			update("UNSUB", subscription(mbox.Name(n.text)))
		}
	}
	for _, n := range b.subscriptions(owner) {
		update("SUB", subscription(n))
	}
	for _, args := range updates {
		if _, err := p.run("SYNCAPPLY", args...); err != nil {
			return err
		}
	}
	return nil
}

// peer is an administrator's connection to another demo backend.
type peer struct {
	conn net.Conn
	in   *bufio.Reader
}

func (b *Backend) dial(server mbox.Server) (*peer, error) {
	addr, ok := b.cfg.Peers[server]
	if !ok || server == b.cfg.Name {
		return nil, fmt.Errorf("%s is no other backend", server)
	}
	conn, err := net.DialTimeout("tcp", addr, peerTimeout)
	if err != nil {
		return nil, err
	}
	p := &peer{conn, bufio.NewReader(conn)}
	if _, err := p.run("LOGIN", str(b.cfg.Proxy), str(b.cfg.Admins[b.cfg.Proxy])); err != nil {
		conn.Close()
		return nil, err
	}
	return p, nil
}

// run sends a command, and returns the first value of each untagged response by its keyword.
func (p *peer) run(verb string, args ...value) (map[string][]value, error) {
	p.conn.SetDeadline(time.Now().Add(peerTimeout))
	command := "x " + verb
	for _, arg := range args {
		command += " " + arg.String()
	}
	if _, err := fmt.Fprint(p.conn, command, "\r\n"); err != nil {
		return nil, err
	}
	responses := map[string][]value{}
	for {
		if start, _ := p.in.Peek(1); string(start) == "x" {
			line, err := p.in.ReadString('\n')
			if err == nil && !strings.HasPrefix(line, "x OK") {
				err = no("", "Bad protocol")
			}
			return responses, err
		}
		words, err := parser{in: p.in}.values('\n', 0)
		if err != nil {
			return nil, err
		}
		if len(words) > 2 {
			responses[words[1].text] = append(responses[words[1].text], words[2])
		}
	}
}
