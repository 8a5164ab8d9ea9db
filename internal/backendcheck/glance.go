package backendcheck

import (
	"context"
	"errors"
	"fmt"
	"strings"

	"murder/internal/backend"
	"murder/internal/cyrusadmin"
	"murder/internal/imapclient"
	"murder/internal/imapwire"
)

// Glance reports whether a user's session can be opened and has the frontends' namespace. It costs one login, so it can
// be repeated much more often than Run, which explains a failure.
func (t Target) Glance(ctx context.Context) bool {
	return t.connect(ctx, probeUser, t.glanceAt) == nil
}

// GlanceAsSelf is Glance without acting as a user, so it does not test that right. It tests nothing if the identity's session
// is not comparable to probeUser's, as an administrator's is not.
//
// Cyrus: with autocreate_quota, autocreate.c, autocreate_user, logs an error for probeUser, but skips those in proxyservers.
func (t Target) GlanceAsSelf(ctx context.Context) (ok, tested bool) {
	if strings.ContainsAny(t.Settings.Authname, "@%") { // mailbox names would be in its domain
		return false, false
	}

	mayBeAdmin := false
	err := t.connect(ctx, "", func(ctx context.Context, c *imapclient.Conn) error {
		err := cyrusadmin.New(c, t.Namespace).CheckAdmin(ctx)
		if errors.Is(err, cyrusadmin.ErrNotAdmin) {
			return t.glanceAt(ctx, c)
		}
		mayBeAdmin = err == nil || errors.Is(err, cyrusadmin.ErrTooOld)
		return err
	})
	return err == nil && !mayBeAdmin, !mayBeAdmin
}

func (t Target) glanceAt(ctx context.Context, c *imapclient.Conn) error {
	spaces, err := namespaces(ctx, c)
	if err != nil {
		return err
	}
	if r := compareNamespace(t.Namespace, spaces); r.Status == Problem {
		return errors.New(r.Detail)
	}
	t.glanceAtSpool(ctx, c)
	return nil
}

// glanceAtSpool also opens one mailbox of each partition for writing, which fails on a read-only one. It writes nothing, needs
// no rights, and may close the connection.
//
// Cyrus: imapd.c, apply_mailbox_array, has annotate.c call mailbox_open_iwl before the rights are tested.
func (t Target) glanceAtSpool(ctx context.Context, c *imapclient.Conn) {
	t.openSample(ctx, c)

	ctx, cancel := context.WithTimeout(ctx, openLimit)
	defer cancel()
	for _, names := range t.Sample {
		_, err := c.RunContext(ctx, "GETMETADATA "+imapwire.Astring(probeName(t.Namespace, names[0]))+" /shared/vendor/cmu/cyrus-imapd/partition")
		reply, _ := refusalIn(err) // the probes report a connection that fails
		if backend.IsSpoolError(reply) {
			t.SpoolFailed("", reply)
		}
	}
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
