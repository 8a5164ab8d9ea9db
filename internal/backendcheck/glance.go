package backendcheck

import (
	"context"

	"murder/internal/imapclient"
)

// Glance reports whether a user's session can be opened and has the frontends' namespace. It costs one login, so it can
// be repeated much more often than Run, which explains a failure.
func (t Target) Glance(ctx context.Context) (ok bool) {
	err := t.connect(ctx, probeUser, func(ctx context.Context, c *imapclient.Conn) error {
		spaces, err := namespaces(ctx, c)
		ok = compareNamespace(t.Namespace, spaces).Status != Problem
		return err
	})
	return ok && err == nil
}
