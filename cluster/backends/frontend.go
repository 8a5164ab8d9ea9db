package backends

import (
	"context"
	"errors"
	"net"
	"syscall"
	"time"

	"murder/fsm"
	"murder/internal/backendcheck"
	"murder/internal/mbox"
	"murder/internal/network"
)

// FrontendService is what a coordinator advertises if it is also a frontend.
const FrontendService = fsm.ServiceFrontend

// ServesClients reports whether a node is a frontend. It can only guess for a coordinator of an earlier release.
func ServesClients(n fsm.Node) bool {
	for _, protocol := range [...]string{FrontendService, "imap", "pop3", "sieve", "nntp", "lmtp"} {
		if n.Services[protocol] != "" {
			return n.Role != fsm.RoleAgent // a node chooses its services, but not its role
		}
	}
	return n.Role == fsm.RoleFrontend
}

// Exited reports whether a node's host refuses connections to it. Its sessions have then ended with its process. After a
// restart without a leader, it serves its saved map.
func Exited(on *network.Network, n fsm.Node) bool {
	conn, err := on.Dial(context.Background(), net.Dialer{Timeout: 100 * time.Millisecond}, n.Address)
	if err == nil {
		conn.Close()
	}
	return errors.Is(err, syscall.ECONNREFUSED)
}

// TryBackend logs in to a Cyrus backend or replica over IMAP and LMTP, as this node would for a user, and compares its
// namespace and virtdomains with this node's. It returns nil unless the node is a frontend.
func (r *Registry) TryBackend(ctx context.Context, name mbox.Server) error {
	set := r.openSet()
	if set == nil {
		return nil
	}
	if err := r.tryBackend(ctx, set, name); err != nil {
		return err
	}
	v := r.host.State()
	served := func(yield func(mbox.Entry) bool) { v.AscendAt(string(v.Active(name))+"!", yield) }
	return backendcheck.Target{Server: name, Settings: set.Settings(name), Namespace: r.admin.Load().Namespace, Mailboxes: served}.TrySession(ctx)
}

// DrainConnections is backend.Set.Drain for this node's connections to a backend, if it is a frontend.
func (r *Registry) DrainConnections(ctx context.Context, name mbox.Server) error {
	if set := r.openSet(); set != nil {
		return set.Drain(ctx, name)
	}
	return nil
}
