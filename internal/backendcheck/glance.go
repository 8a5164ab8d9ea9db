package backendcheck

import (
	"context"
	"errors"
	"fmt"

	"murder/internal/backend"
	"murder/internal/imapclient"
)

// Glance reports whether a user's session can be opened and has the frontends' namespace. It costs one login, so it can
// be repeated much more often than Run, which explains a failure.
func (t Target) Glance(ctx context.Context) (ok bool) {
	err := t.connect(ctx, probeUser, func(ctx context.Context, c *imapclient.Conn) error {
		spaces, err := namespaces(ctx, c)
		ok = compareNamespace(t.Namespace, spaces).Status != Problem
		t.openSample(ctx, c)
		return err
	})
	return ok && err == nil
}

// AcceptsLogin reports whether a service accepts the frontends' identity.
func (t Target) AcceptsLogin(ctx context.Context, svc backend.Service) bool {
	return t.login(ctx, svc).err == nil
}

// TrySession is Glance with a test of virtdomains, and returns the first problem. It writes nothing.
func (t Target) TrySession(ctx context.Context) error {
	err := t.connect(ctx, probeUser, func(ctx context.Context, c *imapclient.Conn) error {
		spaces, err := namespaces(ctx, c)
		if err != nil {
			return err
		}
		r := compareNamespace(t.Namespace, spaces)
		if r.Status != Problem && t.Namespace.Virtual {
			r = t.virtualDomains(ctx, c)
		}
		if r.Status == Problem {
			return errors.New(r.Detail)
		}
		return ctx.Err()
	})
	if err != nil {
		return fmt.Errorf("a user's session on %s: %w", t.Server, err)
	}
	return nil
}
