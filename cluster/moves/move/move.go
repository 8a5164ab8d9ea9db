// Package move moves users and shared mailboxes between Cyrus backends while they are in use.
//
// A plan is a job (package jobs), and each move is one of its items, so a plan survives the loss of any coordinator. A
// worker takes a move through these steps (worker.go):
//
//	copying    mail is copied to the target in rounds, while the user keeps working
//	holding    frontends close the user's sessions, and make logins and deliveries wait
//	switching  the source runs XFER, which sends what is still missing and changes the map
//	checking   the target is compared with what the source had
//	finishing  the user works again, and the target's replica catches up
//
// Cyrus compares checksums during XFER, so a fault in the copy costs time but no mail. What XFER reports is never
// believed: the map and the backends decide where the user is, also after a crash (resolve.go). The source's files are
// removed after Settings.Keep (cleanup.go).
package move

import (
	"context"
	"errors"
	"fmt"
	"sync"
	"time"

	"murder/cluster/admin"
	"murder/cluster/backends"
	"murder/cluster/backends/mtawait"
	"murder/cluster/pairs/replication"
	"murder/cluster/service"
	"murder/cluster/service/jobs"
	"murder/internal/backend"
	"murder/internal/cyrusadmin"
	"murder/internal/cyrussync"
	"murder/internal/imapclient"
	"murder/internal/locate"
	"murder/internal/mbox"
)

const jobKind = "move"

// Settings are the move.* keys of the configuration.
type Settings struct {
	Keep, RetryDelay, Timeout time.Duration
	Rate                      uint64
}

// Config connects the service to its process.
type Config struct {
	Backends *backends.Registry
	Jobs     *jobs.Runner
	MTAWait  *mtawait.Service
	Settings func() Settings // follows reloads
	// Barrier returns when a synchronous backend's replica has caught up.
	Barrier func(context.Context, mbox.Server, []mbox.Stored) error
	// TempDir takes the message lists of large folders.
	TempDir string
	// Occupants lists this node's sessions.
	Occupants locate.Occupants
}

// Service is one node's part in moves.
type Service struct {
	host    *service.Host
	cfg     Config
	admin   backends.Admin
	runner  *jobs.Runner
	site    cyrussync.Site
	index   cyrussync.Index
	metrics metrics
	probed  sync.Map // of route to the time.Time of its last successful probe
	// unreachable has the replicas at which the last login has failed.
	unreachable sync.Map
}

// Register adds the service to a node that is being opened.
func (s *Service) Register(h *service.Host, cfg Config) {
	s.host, s.cfg, s.admin, s.runner, s.metrics = h, cfg, cfg.Backends.Admin(backends.ReachInService).Verified(), cfg.Jobs, newMetrics(h)
	s.site, s.index.Map = replication.Site(h, s.admin), indexMap{s}
	s.index.Dialer = dialer{s}
	s.runner.Handle(jobKind, jobs.Kind{Run: s.handle((*worker).run), Abort: s.handle((*worker).abort), Cleanup: s.handle((*worker).cleanup),
		Inspect: "murderctl move status", Pace: newPacer(h, s.dial).factor})
	h.Register(service.Service{Name: "move", Lead: s.retryAfterFailovers, Findings: s.findings, Metrics: s.metrics})
	registerHolds(h, cfg.Occupants)
}

// errMisconfigured marks failures to connect that waiting does not fix.
var errMisconfigured = errors.New("misconfigured")

type configError struct{ error }

func (e configError) Is(target error) bool { return target == errMisconfigured }
func (e configError) Unwrap() error        { return e.error }

// dial logs in to a backend as its administrator, and marks the failures that waiting does not fix.
func (s *Service) dial(ctx context.Context, server mbox.Server) (*cyrusadmin.Client, error) {
	c, err := s.admin.Dial(ctx, server)
	switch {
	case errors.Is(err, backends.ErrNotNamed):
		return nil, configError{fmt.Errorf("%s is neither registered nor in the configuration of %s: %s",
			server, s.host.ID, admin.UnknownServerAdvice(string(server)))}
	case errors.Is(err, backend.ErrFenced):
		return nil, configError{backend.ErrFenced}
	case errors.Is(err, cyrusadmin.ErrNoIdentity):
		return nil, configError{fmt.Errorf("move.authname is not set on %s: set it on every coordinator", s.host.ID)}
	case errors.Is(err, cyrusadmin.ErrNotAdmin):
		return nil, configError{fmt.Errorf("%s is not an administrator at %s: add it to admins there", s.admin.Authname(), server)}
	case errors.Is(err, imapclient.ErrCredentials):
		return nil, fmt.Errorf("%w; make move.password_file on the coordinators match the password of %s there", err, s.admin.Authname())
	case errors.As(err, new(*backends.MisnamedError)), errors.Is(err, cyrusadmin.ErrTooOld):
		return nil, configError{err}
	}
	return c, err
}

func (s *Service) namespace() mbox.Namespace { return s.admin.Namespace() }
