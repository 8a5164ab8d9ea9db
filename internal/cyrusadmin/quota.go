package cyrusadmin

import (
	"context"
	"fmt"
	"slices"
	"strconv"
	"strings"

	"murder/internal/imapclient"
	"murder/internal/imapwire"
	"murder/internal/mbox"
)

// Unlimited is the limit of a resource that has none.
const Unlimited = -1

// Storage is the storage quota that applies to a mailbox, in KiB.
type Storage struct {
	Root        mbox.Extern   // "" if no quota root applies
	Own         bool          // the root is the mailbox itself, not one above it
	Used, Limit int64         // Cyrus reports Used only together with a limit
	Messages    *MessageQuota // nil if the root does not limit their number

	others []string // the root's other limits, as SETQUOTA takes them
}

// MessageQuota is a limit on the number of messages.
type MessageQuota struct{ Used, Limit int64 }

// Storage reads the storage quota of a mailbox.
func (c *Client) Storage(ctx context.Context, name mbox.Name) (Storage, error) {
	ext, err := c.external(name)
	if err != nil {
		return Storage{}, err
	}
	lines, err := c.conn.RunContext(ctx, "GETQUOTAROOT "+imapwire.Astring(string(ext)))
	if err != nil {
		return Storage{}, err
	}

	for _, line := range lines {
		if rest, ok := strings.CutPrefix(line, "* QUOTA "); ok {
			s, err := parseStorage(rest)
			s.Own = s.Root == ext
			return s, err
		}
	}
	return Storage{Limit: Unlimited}, nil
}

// OwnStorage returns the quotas of those mailboxes that are quota roots with a storage limit. If Cyrus cannot read some,
// refused is about one of them.
//
// Cyrus: imapd.c, cmd_getquota reads the quota database, and opens no mailbox. With quota_use_conversations it also
// opens the user's conversations database (quota_db.c, quota_read_withconversations).
func (c *Client) OwnStorage(ctx context.Context, names []mbox.Name) (quotas map[mbox.Name]Storage, refused, err error) {
	naming, err := c.Naming(ctx)
	if err != nil {
		return nil, nil, err
	}
	commands := make([]string, len(names))
	for i, name := range names {
		commands[i] = string(imapwire.AppendString([]byte("GETQUOTA "), naming.External(name)))
	}

	quotas = make(map[mbox.Name]Storage)
	err = c.conn.Pipeline(ctx, slices.Values(commands), idleTimeout, func(i int, lines []string, no *imapclient.StatusError) error {
		if no != nil && !strings.Contains(no.Error(), "Quota root does not exist") { // imap_err.et
			refused = fmt.Errorf("reading the quota of %s: %w", names[i], no)
		}
		for _, line := range lines {
			rest, ok := strings.CutPrefix(line, "* QUOTA ")
			if !ok {
				continue
			}
			s, err := parseStorage(rest)
			if err != nil {
				return err
			}
			if s.Limit != Unlimited {
				s.Own = true
				quotas[names[i]] = s
			}
		}
		return nil
	})
	return quotas, refused, err
}

// parseStorage reads the arguments of a QUOTA response (RFC 9208 section 4.2.1).
func parseStorage(text string) (Storage, error) {
	invalid := fmt.Errorf("%w: cannot parse the quota %.200q", imapclient.ErrProtocol, text)
	p := imapwire.Parser{Data: []byte(text)}
	root, err := p.Astring(false)
	words := strings.Fields(strings.Trim(string(p.Rest()), " ()\r\n"))
	if err != nil || len(words)%3 != 0 {
		return Storage{}, invalid
	}

	s := Storage{Root: mbox.Extern(root), Limit: Unlimited}
	for ; len(words) > 0; words = words[3:] {
		used, errUsed := strconv.ParseInt(words[1], 10, 64)
		limit, errLimit := strconv.ParseInt(words[2], 10, 64)
		switch {
		case errUsed != nil || errLimit != nil:
			return Storage{}, invalid
		case strings.EqualFold(words[0], "STORAGE"):
			s.Used, s.Limit = used, limit
		case strings.EqualFold(words[0], "MESSAGE"):
			s.Messages = &MessageQuota{used, limit}
			fallthrough
		default:
			s.others = append(s.others, words[0], words[2])
		}
	}
	return s, nil
}

// SetStorage sets the storage limit of a mailbox, and returns the quota that applied before. It repeats the root's other
// limits, because SETQUOTA removes those that it does not name (RFC 9208 section 4.1.3).
func (c *Client) SetStorage(ctx context.Context, name mbox.Name, limit int64) (Storage, error) {
	c.NoteChange(ctx, mbox.ChangeQuota, name)
	before, err := c.Storage(ctx, name)
	if err != nil || !before.Own && limit == Unlimited { // an empty root would exempt the mailbox from the one above it
		return before, err
	}
	ext, err := c.external(name)
	if err != nil {
		return before, err
	}
	if strings.HasPrefix(string(ext), "+") { // Cyrus takes the first one for a flag (imapd.c, cmd_setquota)
		ext = "+" + ext
	}

	var limits []string
	if limit != Unlimited {
		limits = append(limits, "STORAGE", strconv.FormatInt(limit, 10))
	}
	if before.Own {
		limits = append(limits, before.others...)
	}
	_, err = c.conn.RunContext(ctx, fmt.Sprintf("SETQUOTA %s (%s)", imapwire.Astring(string(ext)), strings.Join(limits, " ")))
	return before, err
}
