package cyrusadmin

import (
	"context"
	"strings"

	"murder/internal/mbox"
)

// FolderLimit returns the quota that applies to a name, if that limits the number of folders. Otherwise its Root is empty.
func (c *Client) FolderLimit(ctx context.Context, name mbox.Name) (Quota, error) {
	var roots []mbox.Name
	for root, ok := name, true; ok; root, ok = root.Parent() {
		roots = append(roots, root)
	}
	if domain, _, ok := strings.Cut(string(name), "!"); ok {
		roots = append(roots, mbox.Name(domain+"!"))
	}

	for _, root := range roots {
		q, err := c.QuotaLimits(ctx, root)
		if err != nil || strings.Contains(q.Limits, "X-NUM-FOLDERS") { // also sent by releases that call it MAILBOX
			return q, err
		}
		if q.Root != "" {
			break
		}
	}
	return Quota{}, nil
}

// RenameBeyondLimit is LocalRename in spite of a quota from FolderLimit.
func (c *Client) RenameBeyondLimit(ctx context.Context, limit Quota, f Folder, to mbox.Name) error {
	return c.withoutLimit(ctx, limit, []byte(renameCommand(f, to)))
}

// CreateBeyondLimit creates an empty copy of a folder in spite of a quota from FolderLimit.
func (c *Client) CreateBeyondLimit(ctx context.Context, limit Quota, f Folder) error {
	return c.applyFolder(ctx, limit, f.Partial(0, 1), nil)
}

// withoutLimit lifts a quota of a replica during a change. Replication ignores all limits except that on folders, which Cyrus
// checks for each new name (mboxlist.c, mboxlist_create_namecheck). The command that restores the quota is sent with the others,
// so a coordinator cannot fail between them.
func (c *Client) withoutLimit(ctx context.Context, q Quota, change []byte) error {
	if q.Root == "" {
		return c.sync(ctx, rawCommand(change), nil)
	}

	words, others := strings.Fields(q.Limits), Quota{Root: q.Root}
	for i := 1; i < len(words); i += 2 {
		if resource := words[i-1]; resource != "X-NUM-FOLDERS" && resource != "MAILBOX" {
			others.Limits += " " + resource + " " + words[i]
		}
	}

	if err := c.checkGuard(); err != nil {
		return err
	}
	return c.conn.RunTogether(ctx, syncTimeout, quotaCommand(others), string(change), quotaCommand(q))
}
