package backendcheck

import (
	"context"
	"crypto/rand"
	"errors"
	"fmt"
	"strings"

	"murder/internal/cyrusadmin"
	"murder/internal/cyrussync"
	"murder/internal/imapclient"
	"murder/internal/mbox"
)

type testInbox struct {
	user string
	name string // as an administrator writes it
}

// withInboxes creates n inboxes with random names, without telling the MUPDATE server, runs test on the administrator's
// connection, and deletes them.
func (t Target) withInboxes(ctx context.Context, n int, test func(context.Context, *imapclient.Conn, []testInbox) error) error {
	return t.connect(ctx, "", func(ctx context.Context, c *imapclient.Conn) (err error) {
		admin := cyrusadmin.New(c, t.Namespace)
		if err := admin.CheckAdmin(ctx); err != nil {
			return err
		}
		spaces, err := namespaces(ctx, c)
		if err != nil {
			return err
		}

		ctx, cancel := context.WithTimeout(context.WithoutCancel(ctx), timeout) // what is created must be deleted
		defer cancel()
		defer admin.EndProcess() // it may have chosen a partition
		inboxes := make([]testInbox, n)
		for i := range inboxes {
			user := cyrussync.CheckPrefix + strings.ToLower(rand.Text()[:12])
			inboxes[i] = testInbox{user: user, name: "user" + spaces.other.separator + user}
			if _, err := c.RunContext(ctx, "LOCALCREATE "+inboxes[i].name+admin.WithNewID()); err != nil {
				return fmt.Errorf("creating a test mailbox: %w", err)
			}
			defer func() {
				ctx, cancel := context.WithTimeout(context.WithoutCancel(ctx), timeout) // the test may have used up its time
				defer cancel()
				if failed := cyrussync.DeleteProbe(ctx, admin, mbox.Name("user."+user)); failed != nil {
					err = fmt.Errorf("the test mailbox %s was not deleted: %w", inboxes[i].name, failed)
				}
			}()
		}
		return test(ctx, c, inboxes)
	})
}

// untested is the result for an error of withInboxes.
func untested(check string, err error) Result {
	if errors.Is(err, cyrusadmin.ErrTooOld) {
		return result(check, Skipped, needsNewer)
	}
	if errors.Is(err, cyrusadmin.ErrNotAdmin) {
		return result(check, Skipped, "needs an administrator's login: set move.authname on the coordinators")
	}
	if r, ok := limited(err); ok {
		return r
	}
	return result(check, Skipped, "%v", err)
}
