// Package mailrestore restores mail from the repositories of package mailbackup.
//
// An account that exists only gets the messages that it lacks (merge.go). One that is gone is recreated exactly, while its mail is
// deferred (recreate.go). Both derive what is left to do from the backend and the map, so a repetition continues.
package mailrestore

import (
	"cmp"
	"context"
	"crypto/rand"
	"fmt"
	"net/http"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"murder/cluster/admin"
	"murder/cluster/backends"
	"murder/cluster/backup/mailbackup"
	"murder/cluster/peer/identity"
	"murder/cluster/peer/outcome"
	"murder/cluster/service"
	"murder/fsm"
	"murder/internal/mbox"
)

// Request selects mail: that of Name, or all of Backend.
type Request struct {
	Name      string    `json:"name,omitempty"`       // as typed: a user, a folder or a shared mailbox
	Only      bool      `json:"only,omitempty"`       // without the folders below it
	Expunged  bool      `json:"expunged,omitempty"`   // also what was deleted already when it was saved
	MessageID string    `json:"message_id,omitempty"` // only this message, from any backup
	Into      string    `json:"into,omitempty"`       // a folder that takes the place of Name
	Backend   string    `json:"backend,omitempty"`
	To        string    `json:"to,omitempty"` // the backend for accounts that are recreated
	At        time.Time `json:"at,omitzero"`  // use no later backup
	// Apply carries out the plan with this Fingerprint. Otherwise only the plan is returned.
	Apply       bool   `json:"apply,omitempty"`
	Fingerprint string `json:"fingerprint,omitempty"`
}

// Report is the plan, or what came of it.
type Report struct {
	Node   string      `json:"node"`           // whose repository is used
	Saved  time.Time   `json:"saved"`          // the time of the backup
	Name   mbox.Name   `json:"name,omitempty"` // the account that gets the mail
	Server mbox.Server `json:"server"`
	Progress
	Unsaved     int              `json:"unsaved,omitempty"` // the accounts of a backend that this backup lacks
	Folders     []RestoredFolder `json:"folders"`           // the first ones; none for a backend
	Notes       []string         `json:"notes,omitempty"`
	Obstacle    string           `json:"obstacle,omitempty"` // why the plan cannot be applied
	Failures    []string         `json:"failures,omitempty"` // what could not be restored
	Fingerprint string           `json:"fingerprint"`
	Applied     bool             `json:"applied"`
}

// Progress counts what a restore writes.
type Progress struct {
	Accounts int    `json:"accounts"` // that are recreated
	Messages int    `json:"messages"`
	Bytes    uint64 `json:"bytes"`
}

// RestoredFolder is one folder that gets messages, or is created.
type RestoredFolder struct {
	Name     mbox.Name `json:"name"`
	Created  bool      `json:"created,omitempty"`
	Messages int       `json:"messages"`
	Bytes    uint64    `json:"bytes"`
}

// Config is what the service needs of its node.
type Config struct {
	Backends *backends.Registry
	Backups  *mailbackup.Service
	// Barrier waits until a backend's synchronous replica has its changes.
	Barrier func(context.Context, mbox.Server, []mbox.Stored) error
}

// Service plans and runs restores. Call Register before the node starts.
type Service struct {
	host  *service.Host
	cfg   Config
	admin backends.Admin

	running atomic.Int32
	tasks   sync.Map // of *task, by order.ID
	busy    sync.Map // the roots that are being written
	floorMu sync.Mutex
	// seenMu orders the creation of inboxes and the storing of seen state, which Cyrus files under the reader's inbox.
	seenMu sync.Mutex
}

// order is a Request to a backup node.
type order struct {
	Request
	ID       string `json:"id"`
	HelpDesk bool   `json:"help_desk,omitempty"`
	// Lost says that Name is the internal name of an account on a lost backend, which only its own backup fits.
	Lost bool `json:"lost,omitempty"`
}

var (
	callRestore  = service.Method[order, Report]{Name: "mail-restore", Waiting: true}
	callStop     = service.Method[string, service.None]{Name: "mail-restore-stop"}
	callProgress = service.Method[string, Progress]{Name: "mail-restore-progress"}
)

// Register adds the service to a node.
func (s *Service) Register(h *service.Host, cfg Config) {
	s.host, s.cfg, s.admin = h, cfg, cfg.Backends.Admin(backends.ReachInService).Verified()
	h.Register(service.Service{Name: "mail-restore", Calls: []service.Call{
		callRestore.Handle(s.serve), callStop.Handle(s.serveStop), callProgress.Handle(s.serveProgress),
	}})
}

// The endpoints of Routes.
var (
	Restore = admin.Endpoint[Request, Report]{Method: "POST", Path: "/v1/mail-backups/restore", Access: admin.AccessHelpDesk,
		Timeout: 60 * 24 * time.Hour, Event: "restored from a mail backup",
		Summary: "Plan or apply the restore of mail from a backup. It stops if the client disconnects. On a coordinator."}
	GetProgress = admin.Endpoint[admin.None, Progress]{Method: "GET", Path: "/v1/mail-backups/restore/{id}", Access: admin.AccessAdmin,
		Summary: "The progress of the running restore with this fingerprint. On a coordinator."}
)

// Routes is the service's part of the admin API.
func Routes(s *Service) []admin.Route {
	return []admin.Route{Restore.Handle(s.restore), GetProgress.HandleRequest(s.progress)}
}

func (s *Service) restore(ctx context.Context, req Request) (Report, error) {
	notAdmin := admin.RequireAdmin(ctx, "restore a backend, or restore mail to another place")
	switch {
	case notAdmin != nil && req.Into+req.Backend+req.To != "":
		return Report{}, notAdmin
	case (req.Name == "") == (req.Backend == ""):
		return Report{}, outcome.Refuse("name either a user or mailbox, or a backend")
	case req.Backend != "" && (req.To == "" || req.Only || req.Expunged || req.MessageID != "" || req.Into != ""):
		return Report{}, outcome.Refuse("the restore of a backend needs --to, and takes no other option than --at")
	case max(len(req.Name), len(req.Into), len(req.MessageID)) > mbox.MaxNameLen:
		return Report{}, outcome.Refuse("a name or message ID has at most %d bytes", mbox.MaxNameLen)
	}
	if _, err := s.admin.Latest(ctx); err != nil {
		return Report{}, err
	}

	o := order{Request: req, HelpDesk: notAdmin != nil}
	plan, err := s.bestPlan(ctx, o)
	if err != nil {
		return Report{}, err
	}
	if plan.Saved.IsZero() {
		return Report{}, &admin.Error{Code: http.StatusNotFound, Hint: "see murderctl backup mail list",
			Message: fmt.Sprintf("no mail backup fits the request for %.200q", req.Name+req.Backend)}
	}
	owner, _ := s.admin.Namespace().Owner(plan.Name)
	if err := admin.MayChange(ctx, owner); err != nil {
		return Report{}, err
	}
	if !req.Apply {
		return plan, nil
	}

	reply := s.send(ctx, o, s.host.Node(plan.Node))[0]
	if report := reply.Out; reply.Err == nil {
		admin.Describe(ctx, cmp.Or(req.Backend, req.Name), fmt.Sprintf("%s to %s, saved %s, %s", admin.Count(report.Messages, "message"),
			cmp.Or(string(report.Name), string(report.Server)), report.Saved.UTC().Format(time.RFC3339), admin.Count(len(report.Failures), "failure")))
	}
	return reply.Out, reply.Err
}

// bestPlan returns the plan of the backup node with the best fitting backup. Its Saved is zero if none has one.
func (s *Service) bestPlan(ctx context.Context, o order) (best Report, _ error) {
	nodes := s.cfg.Backups.Nodes()
	if len(nodes) == 0 {
		return best, outcome.Refuse("this cluster has no mail backups; see docs/runbooks/restore-mail.md")
	}

	o.Apply = false
	var failed error
	var warnings []string
	for _, reply := range s.send(ctx, o, nodes...) {
		if reply.Err != nil {
			failed, warnings = reply.Err, append(warnings, fmt.Sprintf("WARNING: %s may have a newer backup, but: %v", reply.Node.ID, reply.Err))
		} else if reply.Out.betterThan(best) {
			best = reply.Out
		}
	}

	if best.Saved.IsZero() {
		return best, failed
	}
	best.Notes = slices.Concat(warnings, best.Notes)
	return best, nil
}

// betterThan prefers the newer backup, unless that has only a few accounts of a backend, as after a move.
func (r Report) betterThan(other Report) bool {
	hasMost := func(r Report) bool { return !r.Saved.IsZero() && 2*r.Unsaved <= r.Accounts }
	if hasMost(r) != hasMost(other) {
		return hasMost(r)
	}
	return r.Saved.After(other.Saved)
}

// send runs an order on nodes. It stops their work if ctx ends, which a link does not pass on.
func (s *Service) send(ctx context.Context, o order, nodes ...fsm.Node) []service.Reply[Report] {
	o.ID = rand.Text()
	replies := callRestore.Collect(ctx, s.host, nodes, o)
	if ctx.Err() != nil {
		ctx, cancel := context.WithTimeout(context.WithoutCancel(ctx), service.CallTimeout)
		defer cancel()
		callStop.Collect(ctx, s.host, nodes, o.ID) // a node that misses this finishes, which does no harm
	}
	return replies
}

func (s *Service) serveStop(_ context.Context, _ identity.Member, id string) (service.None, error) {
	if t, running := s.tasks.Load(id); running {
		t.(*task).stop()
	}
	return nil, nil
}

func (s *Service) progress(ctx context.Context, r *http.Request, _ admin.None) (Progress, error) {
	ctx, cancel := context.WithTimeout(ctx, service.CallTimeout)
	defer cancel()
	for reply := range callProgress.Each(ctx, s.host, s.cfg.Backups.Nodes(), r.PathValue("id")) {
		if reply.Err == nil {
			return reply.Out, nil
		}
	}
	return Progress{}, &admin.Error{Code: http.StatusNotFound, Message: "no such restore is running"}
}

func (s *Service) serveProgress(_ context.Context, _ identity.Member, fingerprint string) (Progress, error) {
	for _, value := range s.tasks.Range {
		if t := value.(*task); t.Apply && t.Fingerprint == fingerprint {
			return t.count(Progress{}), nil
		}
	}
	return Progress{}, outcome.Refuse("no such restore is running")
}
