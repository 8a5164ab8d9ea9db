// Package move moves users and shared mailboxes between Cyrus backends while they are in use.
//
// A plan is a job (package jobs), and each move is one of its items, so a plan survives the loss of any coordinator. A
// worker takes a move through these steps (worker.go):
//
//	copying    mail is copied to the target in rounds, while the user keeps working
//	holding    frontends close the user's sessions, and make logins and deliveries wait
//	switching  the source runs XFER, which sends what is still missing and changes the map
//	checking   the target is compared with what the source had
//
// Cyrus compares checksums during XFER, so a fault in the copy costs time but no mail. What XFER reports is never
// believed: the map and the backends decide where the user is, also after a crash (resolve.go). The source's files are
// removed after Settings.Keep (cleanup.go).
package move

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"murder/cluster/jobs"
	"murder/cluster/service"
	"murder/internal/backend"
	"murder/internal/cyrusadmin"
	"murder/internal/mbox"
)

const jobKind = "move"

// Settings are the move.* keys of the configuration.
type Settings struct {
	Settle, Keep, RetryDelay, Timeout time.Duration
	Rate                              uint64
}

// Node is what the service needs in addition to its service.Host. Its functions follow reloads.
type Node struct {
	Settings func() Settings
	Dialer   func() cyrusadmin.Dialer
	Write    func(context.Context, []mbox.Write) ([]mbox.Verdict, error)
	// Named are the backends that an operator has registered or configured.
	Named func() []mbox.Server
	// TempDir takes the message lists of large folders.
	TempDir string
}

// Service is one node's part in moves. Call Register, then Attach.
type Service struct {
	host     *service.Host
	runner   *jobs.Runner
	node     atomic.Pointer[Node]
	attached chan struct{}
	metrics  metrics
	probed   sync.Map // of route to the time.Time of its last successful probe
}

// Register adds the service, and the job runner, to a node that is being opened. The runner also runs the other kinds.
func (s *Service) Register(h *service.Host, other map[string]jobs.Kind) *jobs.Runner {
	s.host, s.attached, s.metrics = h, make(chan struct{}), newMetrics(h)
	kinds := map[string]jobs.Kind{
		jobKind: {Run: s.handle((*worker).run), Abort: s.handle((*worker).abort), Cleanup: s.handle((*worker).cleanup), Inspect: "murderctl move status"},
	}
	maps.Copy(kinds, other)
	s.runner = jobs.New(h, jobs.Config{Kinds: kinds, Pace: newPacer(h, s.dial, s.attached).factor})
	h.Register(service.Service{Name: "move", Findings: s.findings, Metrics: s.metrics})
	return s.runner
}

// Attach starts the service once its node is open.
func (s *Service) Attach(node func(*service.Host) Node) {
	n := node(s.host)
	s.node.Store(&n)
	close(s.attached)
}

// errMisconfigured marks failures to connect that waiting does not fix.
var errMisconfigured = errors.New("misconfigured")

type configError struct{ error }

func (e configError) Is(target error) bool { return target == errMisconfigured }
func (e configError) Unwrap() error        { return e.error }

// dial logs in to a backend as its administrator.
func (s *Service) dial(ctx context.Context, server mbox.Server) (*cyrusadmin.Client, error) {
	n := s.node.Load()
	// Any frontend can put a host name into the map, and must not get the administrator's password that way.
	if !slices.Contains(n.Named(), server) {
		return nil, configError{fmt.Errorf("%s is neither registered nor in the configuration of %s: see murderctl backend add", server, s.host.ID)}
	}
	if s.host.State().Fenced(server) {
		return nil, configError{backend.ErrFenced}
	}
	c, err := n.Dialer().Dial(ctx, server)
	switch {
	case errors.Is(err, cyrusadmin.ErrNoIdentity):
		return nil, configError{fmt.Errorf("move.authname is not set on %s: set it on every coordinator", s.host.ID)}
	case errors.Is(err, cyrusadmin.ErrNotAdmin):
		return nil, configError{fmt.Errorf("%s is not an administrator at %s: add it to admins there", n.Dialer().Authname, server)}
	case err != nil:
		return nil, err
	}
	// A source and a target that are one machine would have the mailbox deleted as a copy.
	if got := c.Servername(); got != "" && s.host.State().CurrentName(got) != server {
		c.Close()
		return nil, configError{fmt.Errorf("the server at the address of %s has the servername %s", server, got)}
	}
	return c, nil
}

func (s *Service) namespace() mbox.Namespace { return s.node.Load().Dialer().Namespace }
