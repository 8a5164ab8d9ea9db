package cyrusadmin

import (
	"context"
	"fmt"
	"io"
	"maps"
	"slices"
	"strings"
	"time"

	"murder/internal/imapclient"
	"murder/internal/imapwire"
	"murder/internal/mbox"
)

const (
	// idleTimeout limits each read and write of a command whose length depends on the backend's size.
	idleTimeout = 2 * time.Minute
	// maxMailboxes limits a listing, which is held in memory.
	maxMailboxes = 20_000_000
	// maxListLine is far above the longest name with its attributes.
	maxListLine = 16 << 10
)

// Naming translates between internal names and those that an administrator sees on one backend.
type Naming struct{ ns mbox.Namespace }

// Naming asks the backend for its hierarchy separator, so it is right whatever this node's configuration says.
func (c *Client) Naming(ctx context.Context) (Naming, error) {
	untagged, err := c.conn.RunContext(ctx, `LIST "" ""`) // RFC 9051 section 6.3.9
	if err != nil {
		return Naming{}, err
	}
	for _, line := range untagged {
		rest, ok := strings.CutPrefix(line, "* LIST ")
		p := imapwire.Parser{Data: []byte(rest)}
		if _, err := p.List(); !ok || err != nil {
			continue
		}
		if separator, err := p.Arg(); err == nil && (separator == "." || separator == "/") {
			return Naming{mbox.Namespace{Dot: separator == "."}}, nil
		}
	}
	return Naming{}, errNoSeparator
}

var errNoSeparator = fmt.Errorf("%w: LIST names no hierarchy separator", imapclient.ErrProtocol)

// External returns a name as an administrator writes it.
func (n Naming) External(name mbox.Name) mbox.Extern {
	ext, _ := n.ns.View("", true, false).External(name) // an administrator has a name for everything
	return ext
}

var fromUnix = strings.NewReplacer(".", "^", "/", ".")

// Internal returns the internal names that a listed name can stand for: two if it contains "@", which may begin a virtual
// domain or be part of a folder's name. Cyrus: mboxname.c, mbname_extname.
func (n Naming) Internal(ext mbox.Extern) []mbox.Name {
	convert := func(s mbox.Extern) mbox.Name {
		if n.ns.Dot {
			return mbox.Name(s)
		}
		return mbox.Name(fromUnix.Replace(string(s)))
	}
	if at := strings.LastIndexByte(string(ext), '@'); at > 0 && at < len(ext)-1 {
		return []mbox.Name{mbox.Name(ext[at+1:]) + "!" + convert(ext[:at]), convert(ext)}
	}
	return []mbox.Name{convert(ext)}
}

// List returns every name on the backend, as Present or Placeholder. An incomplete response is an error.
//
// Cyrus: an administrator's "*" includes deleted mailboxes, calendars, address books, #sieve and all virtual domains. With
// foolstupidclients, exactly that pattern stands for "INBOX*" (imapd.c, list_data), so the equivalent "**" is sent.
func (c *Client) List(ctx context.Context, n Naming) (map[mbox.Extern]Presence, error) {
	cmd := imapclient.NewCommand(`LIST "" **`)
	cmd.IdleTimeout = idleTimeout
	listed := map[mbox.Extern]Presence{}
	err := c.conn.Stream(ctx, cmd, func(r *imapclient.Response) error {
		if !strings.HasPrefix(r.Head(), "* LIST ") {
			return nil
		}
		line, err := io.ReadAll(io.LimitReader(r, maxListLine))
		if err != nil {
			return err
		}
		attributes, name, ok := imapclient.ParseList(line, "LIST")
		switch {
		case !ok:
			return fmt.Errorf("%w: cannot parse %.200q", imapclient.ErrProtocol, line)
		case len(listed) == maxMailboxes:
			return fmt.Errorf("the backend has more than %d mailboxes", maxMailboxes)
		}
		listed[name] = Present
		if slices.ContainsFunc(attributes, marksPlaceholder) {
			listed[name] = Placeholder
		}
		return nil
	})
	if err == nil {
		err = c.addUnlisted(ctx, n, listed)
	}
	if err != nil {
		return nil, err
	}
	return listed, nil
}

// addUnlisted asks for the mailboxes that Cyrus leaves out of a listing:
//   - a name that directly follows what looks like its child (imapd.c, perform_output, "reversed calls"), such as user.jane
//     after user.jane.Sent@example.org;
//   - the administrator's own inbox (mboxlist.c, mboxlist_do_find). Its folders cannot be discovered.
func (c *Client) addUnlisted(ctx context.Context, n Naming, listed map[mbox.Extern]Presence) error {
	guesses := map[mbox.Extern]bool{n.External(n.ns.Inbox(mbox.UserID(c.authname))): true}
	for name := range listed {
		if !strings.Contains(string(name), "@") || c.ns.IsDeleted(n.Internal(name)[0]) {
			continue
		}
		for i := range len(name) {
			if name[i] == n.ns.Separator() && name[:i] != "user" && listed[name[:i]] == Unknown {
				guesses[name[:i]] = true
			}
		}
	}
	names := slices.Collect(maps.Keys(guesses))
	answers, err := c.ACLs(ctx, names)
	for i, a := range answers {
		if a.Presence == Present {
			listed[names[i]] = Present
		}
	}
	return err
}

// Answer is what GETACL reveals about a name. Presence is Unknown while the mailbox is being created or moved.
type Answer struct {
	Presence Presence
	ACL      mbox.ACL
}

// ACLs returns an answer for each name. It reads only the backend's mailbox list, so it works without the spool.
func (c *Client) ACLs(ctx context.Context, names []mbox.Extern) ([]Answer, error) {
	answers := make([]Answer, len(names))
	commands := func(yield func(string) bool) {
		for _, name := range names {
			if !yield(string(imapwire.AppendString([]byte("GETACL "), name))) {
				return
			}
		}
	}
	err := c.conn.Pipeline(ctx, commands, idleTimeout, func(i int, untagged []string, refusal *imapclient.StatusError) error {
		switch {
		case refusal == nil:
			acl, err := parseACL(untagged)
			answers[i] = Answer{Present, acl}
			return err
		case isNonexistent(refusal):
			answers[i].Presence = Absent
		}
		return nil
	})
	return answers, err
}

// isNonexistent recognizes IMAP_MAILBOX_NONEXISTENT (Cyrus: imap_err.et), which comes without a response code.
func isNonexistent(refusal *imapclient.StatusError) bool {
	return refusal.Status == imapwire.No && strings.Contains(refusal.Text, "Mailbox does not exist")
}

// parseACL turns an ACL response (RFC 4314 section 3.6) back into the stored form. Cyrus: imapd.c, cmd_getacl, prints the
// stored pairs unchanged and in order.
func parseACL(untagged []string) (mbox.ACL, error) {
	for _, line := range untagged {
		rest, ok := strings.CutPrefix(line, "* ACL")
		if !ok {
			continue
		}
		p := imapwire.Parser{Data: []byte(rest)}
		var acl strings.Builder
		_, err := p.Arg() // the mailbox
		for err == nil && !p.AtEnd() {
			var word string
			word, err = p.Arg()
			acl.WriteString(word + "\t")
		}
		if err != nil {
			return "", fmt.Errorf("%w: cannot parse %.200q: %w", imapclient.ErrProtocol, line, err)
		}
		return mbox.ACL(acl.String()), nil
	}
	return "", fmt.Errorf("%w: GETACL succeeded without an ACL", imapclient.ErrProtocol)
}
