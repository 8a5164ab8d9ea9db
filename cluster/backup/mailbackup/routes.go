package mailbackup

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"net/http"
	"slices"
	"time"

	"murder/cluster/admin"
	"murder/cluster/admin/names"
	"murder/cluster/consensus/lineage"
	"murder/cluster/peer/identity"
	"murder/cluster/peer/outcome"
	"murder/cluster/service"
	"murder/fsm"
	"murder/internal/mbox"
)

// The service's part of the admin API. A coordinator forwards each request to the backup nodes.
var (
	Init = admin.Endpoint[InitRequest, InitResult]{Method: "POST", Path: "/v1/mail-backups/init", Access: admin.AccessAdmin, Timeout: refreshLimit,
		Summary: "Create the repository for mail backups, or take one over.", Subject: "the mail backup", Event: "initialized"}
	StartRun = admin.Endpoint[Request, []Task]{Method: "POST", Path: "/v1/mail-backups/run", Access: admin.AccessAdmin,
		Summary: "Start a mail backup on each backup node concerned.", Subject: "the mail backup", Event: "started"}
	StartVerify = admin.Endpoint[Request, []Task]{Method: "POST", Path: "/v1/mail-backups/verify", Access: admin.AccessAdmin, ReadOnly: true,
		Summary: "Start reading the mail backups back, on each backup node."}
	GetTask = admin.Endpoint[admin.None, Task]{Method: "GET", Path: "/v1/mail-backups/tasks/{node}/{id}", Access: admin.AccessRead,
		Summary: "Return the result of a mail backup or verification, or after half a second its progress."}
	ListBackups = admin.Endpoint[admin.None, Listing]{Method: "GET", Path: "/v1/mail-backups", Access: admin.AccessRead, Timeout: 30 * time.Minute,
		Summary: "List the runs of all backup nodes, the newest first.",
		Query:   []admin.Param{{Name: "name", Summary: "list the backups of this user or shared mailbox instead"}}}
)

// Listing is the backups of all repositories.
type Listing struct {
	Backups []Backup          `json:"backups"`
	Missing map[string]string `json:"missing,omitempty"` // why a backup node gave none
}

var (
	callInit   = service.Method[InitRequest, InitResult]{Name: "mail-backup-init"}
	callRun    = service.Method[Request, Task]{Name: "mail-backup-run"}
	callVerify = service.Method[Request, Task]{Name: "mail-backup-verify"}
	callTask   = service.Method[string, Task]{Name: "mail-backup-task", Waiting: true}
	callList   = service.Method[string, []Backup]{Name: "mail-backup-list"}
	callSaved  = service.Method[mbox.Name, admin.UserBackup]{Name: "mail-backup-saved"}
)

func handle[In, Out any](m service.Method[In, Out], f func(context.Context, In) (Out, error)) service.Call {
	return m.Handle(func(ctx context.Context, _ identity.Member, in In) (Out, error) { return f(ctx, in) })
}

func (s *Service) calls() []service.Call {
	return []service.Call{handle(callInit, s.initialize), handle(callRun, s.startRun), handle(callVerify, s.startVerify),
		handle(callTask, s.task), handle(callList, s.list), handle(callFindUser, s.findUser), handle(callEraseUser, s.eraseUser),
		handle(callSaved, func(_ context.Context, inbox mbox.Name) (admin.UserBackup, error) {
			return s.knowledge().users[inbox], nil
		})}
}

// Routes returns the service's part of the admin API.
func Routes(s *Service) []admin.Route {
	return []admin.Route{
		Init.Handle(s.forwardInit),
		Export.HandleDownload(s.export),
		StartRun.Handle(s.forwardRun),
		StartVerify.Handle(func(ctx context.Context, req Request) ([]Task, error) {
			nodes, err := s.targets(ctx, "")
			return s.startOn(ctx, nodes, callVerify, req), err
		}),
		GetTask.HandleRequest(func(ctx context.Context, r *http.Request, _ admin.None) (Task, error) {
			return callTask.Call(ctx, s.host, s.host.Node(r.PathValue("node")), r.PathValue("id"))
		}),
		ListBackups.HandleRequest(func(ctx context.Context, r *http.Request, _ admin.None) (Listing, error) {
			return s.forwardList(ctx, r.URL.Query().Get("name"))
		}),
	}
}

// targets returns the backup nodes that cover a backend, or all of them for "".
func (s *Service) targets(ctx context.Context, server mbox.Server) (nodes []fsm.Node, _ error) {
	if !s.host.Member() {
		return nil, service.ErrNotMember
	}
	if s.host.Role != identity.Coordinator {
		return nil, outcome.Refuse("%s is not a coordinator: run the command on one", s.host.ID)
	}
	s.catchUp(ctx)
	if s.cfg.Settings().Repository != s.knowledge().record.Repository { // just after a start or a reload
		s.refresh(ctx)
	}

	all := s.records()
	for _, b := range all {
		if server == "" || covers(s.host.State(), all, b, server) {
			nodes = append(nodes, s.host.Node(b.Node))
		}
	}
	switch {
	case len(all) == 0:
		return nil, outcome.Refuse("%s knows no backup node: set backup.mail.repository on a coordinator, reload it, and run the command there", s.host.ID)
	case len(nodes) == 0:
		return nil, outcome.Refuse("no backup node covers %s: add it to backup.mail.backends on one", server)
	}
	return nodes, nil
}

// forwardInit never chooses among several nodes: they may compete for one repository.
func (s *Service) forwardInit(ctx context.Context, req InitRequest) (InitResult, error) {
	nodes, err := s.targets(ctx, "")
	switch {
	case err != nil:
		return InitResult{}, err
	case s.cfg.Settings().Repository != "":
		return s.initialize(ctx, req)
	case len(nodes) > 1:
		return InitResult{}, outcome.Refuse("there are %d backup nodes: run the command on the one that it is for", len(nodes))
	}

	result, err := callInit.Call(ctx, s.host, nodes[0], req)
	result.Forwarded = true
	return result, err
}

func (s *Service) forwardRun(ctx context.Context, req Request) ([]Task, error) {
	if _, err := s.targets(ctx, ""); err != nil {
		return nil, err
	}

	v, server := s.host.State(), mbox.Server("")
	switch {
	case req.All || req.Name != "" && req.Backend != "":
		return nil, &admin.Error{Code: http.StatusBadRequest, Message: "a run takes either a name or a backend"}
	case req.Name != "":
		name, err := names.Resolve(s.admin.Namespace(), req.Name, func(n mbox.Name) bool { _, ok := v.Get(n); return ok })
		root, ok := v.Get(fsm.MoveRoot(name))
		if !ok {
			return nil, cmp.Or(err, outcome.Refuse("the map has no user or shared mailbox %.200q: check the name", req.Name))
		}
		req.Name, server = string(root.Name), root.Location.Server()
	case req.Backend != "":
		server = v.MoveEnd(mbox.Server(s.backendName(req.Backend)))
		if req.Backend = string(server); v.Server(server).Active == 0 {
			return nil, outcome.Refuse("the map has no mailboxes on %.200q: murderctl backend list shows the backends", server)
		}
	}

	nodes, err := s.targets(ctx, server)
	return s.startOn(ctx, nodes, callRun, req), err
}

// backendName accepts the same spellings as commands do.
func (s *Service) backendName(typed string) string {
	known, _ := names.Backend(s.host.State(), s.admin.Named(), typed)
	return cmp.Or(string(known), typed)
}

// startOn reports an unreachable node as a failed task, so that the others still run.
func (s *Service) startOn(ctx context.Context, nodes []fsm.Node, call service.Method[Request, Task], req Request) (tasks []Task) {
	ctx, cancel := context.WithTimeout(ctx, 3*service.CallTimeout)
	defer cancel()

	for _, r := range call.Collect(ctx, s.host, nodes, req) {
		if r.Err != nil {
			r.Out = Task{Node: r.Node.ID, Finished: true, Error: r.Err.Error()}
		}
		tasks = append(tasks, r.Out)
	}
	return tasks
}

func (s *Service) forwardList(ctx context.Context, name string) (Listing, error) {
	nodes, err := s.targets(ctx, "")
	listing := Listing{Backups: []Backup{}, Missing: map[string]string{}}
	for _, r := range callList.Collect(ctx, s.host, nodes, name) {
		if r.Err != nil {
			listing.Missing[r.Node.ID] = r.Err.Error()
		}
		for _, b := range r.Out {
			b.Node = r.Node.ID
			listing.Backups = append(listing.Backups, b)
		}
	}
	slices.SortStableFunc(listing.Backups, func(a, b Backup) int { return b.Run.Compare(a.Run) })
	return listing, err
}

func (s *Service) list(ctx context.Context, name string) ([]Backup, error) {
	repo, err := s.Repository(ctx)
	if err != nil {
		return nil, err
	}
	return List(ctx, repo, s.admin.Namespace(), name)
}

// LastSaved returns the newest backup of a user in any repository, or nil if there is no backup node. Only a coordinator can ask.
func (s *Service) LastSaved(ctx context.Context, inbox mbox.Name) *admin.UserBackup {
	nodes := s.Nodes()
	if len(nodes) == 0 || s.host.Role != identity.Coordinator {
		return nil
	}
	ctx, cancel := context.WithTimeout(ctx, service.CallTimeout)
	defer cancel()

	var newest admin.UserBackup
	var silent error
	for _, r := range callSaved.Collect(ctx, s.host, nodes, inbox) {
		if r.Err != nil {
			silent = errors.Join(silent, fmt.Errorf("the backup node %s does not respond", r.Node.ID))
		} else if r.Out.Node != "" && !r.Out.Saved.Before(newest.Saved) {
			newest = r.Out
		}
	}

	later := func(a lineage.Arrival) bool { return a.Time.After(newest.Saved) }
	if !newest.Saved.IsZero() && slices.ContainsFunc(lineage.Arrivals(s.host.State(), inbox), later) {
		newest = admin.UserBackup{Problem: "the user was created or renamed after this name's last backup"}
	}
	if newest.Saved.IsZero() && silent != nil {
		newest.Problem = silent.Error()
	}
	return &newest
}
