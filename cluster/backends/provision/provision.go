// Package provision creates, renames and deletes users and shared mailboxes, and sets their quotas. A coordinator sends
// ordinary IMAP commands to the backend, which updates the map and its replica as for any client.
//
// The operations are admin routes only. No other node can call them, so a frontend gains no power over backends.
package provision

import (
	"context"
	"errors"
	"fmt"
	"net/http"

	"murder/cluster/admin"
	"murder/cluster/backends"
	"murder/cluster/outcome"
	"murder/cluster/service"
	"murder/internal/cyrusadmin"
	"murder/internal/imapclient"
	"murder/internal/mbox"
)

// Service changes mailboxes on their backends. Call Register before the node starts.
type Service struct {
	host  *service.Host
	admin backends.Admin
}

// Register gives the service its node.
func (s *Service) Register(h *service.Host, registry *backends.Registry) {
	s.host, s.admin = h, registry.Admin(backends.ReachInService)
}

// latest returns the current map, or why this node cannot change mailboxes.
func (s *Service) latest(ctx context.Context) (directory, error) {
	v, err := s.admin.Latest(ctx)
	if err == nil && s.admin.Authname() == "" {
		err = outcome.Refuse("%v: set it to an administrator of the backends", cyrusadmin.ErrNoIdentity)
	}
	return directory{v, s.admin.Namespace()}, err
}

func (s *Service) dial(ctx context.Context, server mbox.Server) (*cyrusadmin.Client, error) {
	c, err := s.admin.Dial(ctx, server)
	if err != nil {
		return nil, backendError(server, "logging in", err)
	}
	if err := c.UseBackendSeparator(ctx); err != nil {
		c.Close()
		return nil, backendError(server, "logging in", err)
	}
	return c, nil
}

// backendError blames the backend. A bare timeout would be reported as a lack of quorum.
func backendError(server mbox.Server, doing string, err error) error {
	if refusal, ok := errors.AsType[*imapclient.StatusError](err); ok {
		return outcome.Refuse("%s: %s refused: %w", doing, server, refusal)
	}
	reason := err.Error()
	if errors.Is(err, context.DeadlineExceeded) {
		reason = "it did not respond in time"
	}
	return &admin.Error{Code: http.StatusBadGateway, Message: fmt.Sprintf("%s on %s: %s", doing, server, reason),
		Hint: "see " + admin.Suggest("backend check", string(server))}
}
