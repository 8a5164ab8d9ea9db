package cyrusadmin

import (
	"context"
	"errors"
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

// WithoutLimit lifts a quota of a replica during a change. Replication ignores all limits except that on folders, which Cyrus
// checks for each new name (mboxlist.c, mboxlist_create_namecheck).
func (c *Client) WithoutLimit(ctx context.Context, q Quota, change func() error) error {
	if q.Root == "" {
		return change()
	}

	words, others := strings.Fields(q.Limits), Quota{Root: q.Root}
	for i := 1; i < len(words); i += 2 {
		if resource := words[i-1]; resource != "X-NUM-FOLDERS" && resource != "MAILBOX" {
			others.Limits += " " + resource + " " + words[i]
		}
	}
	if err := c.SetQuotaLimits(ctx, others); err != nil {
		return err
	}
	return errors.Join(change(), c.SetQuotaLimits(ctx, q))
}
