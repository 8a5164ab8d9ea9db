package cyrusadmin

import (
	"context"
	"errors"
	"slices"
	"strconv"
	"strings"

	"murder/internal/imapclient"
	"murder/internal/imapwire"
	"murder/internal/mbox"
)

// sizeEntry is the annotation with the bytes of a mailbox's messages. Unlike STATUS, an administrator needs no right in the
// ACL to read it (Cyrus: annotate.c, _annotate_may_fetch), and it also covers calendars.
const sizeEntry = "/shared/vendor/cmu/cyrus-imapd/size"

// Usage returns the bytes of mail in each group of mailboxes. A group that starts with an inbox that has a storage quota
// counts as that quota's usage, which opens no mailbox, plus its deleted folders.
// A mailbox that the backend cannot open counts as empty.
func (c *Client) Usage(ctx context.Context, groups [][]mbox.Name) ([]uint64, error) {
	return c.usage(ctx, groups, true)
}

// Size returns the bytes of mail in exactly these mailboxes.
func (c *Client) Size(ctx context.Context, names []mbox.Name) (uint64, error) {
	sizes, err := c.usage(ctx, [][]mbox.Name{names}, false)
	if err != nil {
		return 0, err
	}
	return sizes[0], nil
}

func (c *Client) usage(ctx context.Context, groups [][]mbox.Name, byQuota bool) ([]uint64, error) {
	naming, err := c.Naming(ctx)
	if err != nil {
		return nil, err
	}
	sizes, known := make([]uint64, len(groups)), make([]bool, len(groups))
	// query sends a command for the chosen names of each group, and passes on the responses.
	query := func(verb, rest string, choose func(int) []mbox.Name, handle func(group int, line string)) error {
		var groupOf []int
		commands := func(yield func(string) bool) {
			for i := range groups {
				for _, name := range choose(i) {
					groupOf = append(groupOf, i)
					if !yield(string(imapwire.AppendString([]byte(verb), naming.External(name))) + rest) {
						return
					}
				}
			}
		}
		return c.conn.Pipeline(ctx, commands, idleTimeout, func(i int, untagged []string, _ *imapclient.StatusError) error {
			for _, line := range untagged {
				handle(groupOf[i], line)
			}
			return nil
		})
	}
	inbox := func(i int) []mbox.Name {
		if !byQuota || len(groups[i]) == 0 || !groups[i][0].IsInbox() {
			return nil
		}
		return groups[i][:1]
	}
	err = query("GETQUOTA ", "", inbox, func(i int, line string) {
		if kib, ok := numberAfter(line, "* QUOTA", "STORAGE"); ok { // RFC 9208 section 4.2.1
			sizes[i], known[i] = kib<<10, true
		}
	})
	if err != nil {
		return nil, err
	}
	unknown := func(i int) []mbox.Name {
		return slices.DeleteFunc(slices.Clone(groups[i]), func(name mbox.Name) bool {
			return known[i] && !c.ns.IsDeleted(name) || isSieveFolder(name) // see AwaitScripts
		})
	}
	return sizes, query("GETMETADATA ", " "+sizeEntry, unknown, func(i int, line string) {
		size, _ := numberAfter(line, "* METADATA", sizeEntry)
		sizes[i] += size
	})
}

const sieveFolder = ".#sieve"

func isSieveFolder(name mbox.Name) bool { return strings.HasSuffix(string(name), sieveFolder) }

// AwaitScripts returns when the mailbox with a user's Sieve scripts can be opened, or does not exist.
//
// Cyrus: sieve_db.c, sieve_ensure_folder. The ManageSieve session that creates it keeps its exclusive lock until it logs out.
func (c *Client) AwaitScripts(ctx context.Context, inbox mbox.Name) error {
	if !c.HasSieveFolders() {
		return nil
	}
	err := c.sync(ctx, syncCommand("GETMETADATA %s %s", quote(Naming{c.ns}.External(inbox+sieveFolder)), sizeEntry), nil)
	if errors.Is(err, ErrNoMailbox) || errors.As(err, new(*imapclient.StatusError)) {
		return nil
	}
	return err
}

// numberAfter reads a response of the form `head name (... key number ...)`.
func numberAfter(line, head, key string) (uint64, bool) {
	rest, ok := strings.CutPrefix(line, head)
	p := imapwire.Parser{Data: []byte(rest)}
	if _, err := p.Arg(); !ok || err != nil || !p.Accept(' ') {
		return 0, false
	}
	words, err := p.List()
	i := slices.Index(words, key)
	if err != nil || i < 0 || i+1 == len(words) {
		return 0, false
	}
	n, err := strconv.ParseUint(words[i+1], 10, 64)
	return n, err == nil
}
