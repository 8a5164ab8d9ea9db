// Package sessions lists and disconnects the mail clients of all frontends.
package sessions

import (
	"cmp"
	"context"
	"net/http"
	"slices"
	"sync"

	"murder/cluster/admin"
	"murder/cluster/peer/identity"
	"murder/cluster/service"
	"murder/internal/mbox"
)

// maxPerNode bounds one node's list, which must fit into one frame of the cluster port. Older nodes have the same
// limit and do not report reaching it, so a list of this length counts as truncated.
const maxPerNode = 10000

var (
	callList = service.Method[string, []admin.Session]{Name: "process-sessions", Access: service.Relayed}
	callKick = service.Method[kickRequest, bool]{Name: "process-kick", Access: service.Relayed}
	callFind = service.Method[string, []admin.Session]{Name: "process-session", Access: service.Relayed}
)

type kickRequest struct {
	ID     string `json:"id"`
	Reason string `json:"reason"`
	By     string `json:"by,omitempty"`
}

// Server is a protocol server of this node.
type Server struct {
	List  func() []admin.Session
	Kick  func(id, reason string) (found bool)
	Count func() int // the length of List, at less cost

	// CloseBlocking closes the sessions that may hold a lock on some mailboxes. It is nil if the protocol's sessions cannot.
	CloseBlocking func(locked func(mbox.Name) bool) (closed int)
}

// Service holds this node's servers and queries those of the others. Call Register before the node starts.
type Service struct {
	host      *service.Host
	namespace mbox.Namespace
	canonical func(user string) string

	mu      sync.Mutex
	servers []Server
}

// Register adds the service to a node. canonical converts a user name as typed to the form that sessions have.
func (s *Service) Register(h *service.Host, ns mbox.Namespace, canonical func(user string) string) {
	s.host, s.namespace, s.canonical = h, ns, canonical
	h.Register(service.Service{Name: "sessions", Describe: s.describe, Calls: []service.Call{
		callList.Handle(func(_ context.Context, _ identity.Member, user string) ([]admin.Session, error) {
			return s.listLocal(user), nil
		}),
		callFind.Handle(func(_ context.Context, _ identity.Member, id string) (found []admin.Session, _ error) {
			for _, server := range s.local() {
				found = append(found, slices.DeleteFunc(server.List(), func(session admin.Session) bool { return session.ID != id })...)
			}
			return found, nil
		}),
		callKick.Handle(func(_ context.Context, _ identity.Member, req kickRequest) (bool, error) {
			return s.kickLocal(req), nil
		}),
		callCloseBlocking.Handle(s.closeBlockingLocal),
	}})
}

// Add includes a server that has started.
func (s *Service) Add(server Server) {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.servers = append(s.servers, server)
}

// Clear drops all servers after they have shut down.
func (s *Service) Clear() {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.servers = nil
}

func (s *Service) local() []Server {
	s.mu.Lock()
	defer s.mu.Unlock()
	return slices.Clone(s.servers)
}

func (s *Service) describe(n *admin.NodeStatus) {
	for _, server := range s.local() {
		if server.Count != nil {
			n.Clients += server.Count()
		}
	}
}

func (s *Service) listLocal(user string) (list []admin.Session) {
	user = s.canonical(user)
	for _, server := range s.local() {
		for _, session := range server.List() {
			if (user == "" || session.User == user) && len(list) < maxPerNode {
				session.Node = s.host.ID
				list = append(list, session)
			}
		}
	}
	return list
}

func (s *Service) kickLocal(req kickRequest) bool {
	for _, server := range s.local() {
		sessions := server.List()
		i := slices.IndexFunc(sessions, func(session admin.Session) bool { return session.ID == req.ID })
		if i >= 0 && server.Kick(req.ID, req.Reason) {
			ended := sessions[i]
			s.host.Log.Info("session ended by an operator", "conn", req.ID, "user", ended.User, "by", req.By)
			return true
		}
	}
	return false
}

// Disconnect closes this node's sessions that match, and returns their number.
func (s *Service) Disconnect(match func(admin.Session) bool, reason string) (closed int) {
	for _, server := range s.local() {
		for _, session := range server.List() {
			if match(session) && server.Kick(session.ID, reason) {
				s.host.Log.Info("session closed", "conn", session.ID, "user", session.User, "reason", reason)
				closed++
			}
		}
	}
	return closed
}

// List returns the sessions of one user, or of all if user is empty.
func (s *Service) List(ctx context.Context, user string) (list admin.SessionList, err error) {
	all := service.Survey(ctx, s.host, callList, user)
	list.Sessions, list.Missing, list.Only = all.Items, all.Missing, all.Only
	count := make(map[string]int)
	for _, session := range list.Sessions {
		if count[session.Node]++; count[session.Node] == maxPerNode {
			list.Truncated = append(list.Truncated, session.Node)
		}
	}
	return list, nil
}

// Kick disconnects a session on whichever node has it.
func (s *Service) Kick(ctx context.Context, id, reason, by string) (admin.KickAnswer, error) {
	if found := service.Survey(ctx, s.host, callFind, id); len(found.Items) > 0 {
		session := found.Items[0]
		admin.Describe(ctx, cmp.Or(session.User, session.Peer), session.Protocol+" session "+id)
	}
	replies := callKick.AskAll(ctx, s.host, kickRequest{id, reason, by})
	for _, r := range replies {
		if r.Out {
			return admin.KickAnswer{Node: r.Node.ID}, nil
		}
	}
	e := &admin.Error{Code: http.StatusNotFound, Message: "no session " + id, Hint: "murderctl session list"}
	if s.host.Role != identity.Coordinator && len(replies) == 1 {
		e.Hint = "this node searches only its own sessions: query a coordinator, or the node that has the session"
	}
	return admin.KickAnswer{}, e
}

// KickAll disconnects the matching sessions of one user, or of all if user is empty. It returns their users, and whether
// it has seen and reached all sessions.
func (s *Service) KickAll(ctx context.Context, user string, match func(admin.Session) bool, reason string) (users []string, complete bool) {
	list, _ := s.List(ctx, user) // its failures are in Missing
	complete = len(list.Missing)+len(list.Truncated) == 0 && list.Only == ""
	for _, session := range list.Sessions {
		if !match(session) {
			continue
		}
		for _, r := range callKick.AskAll(ctx, s.host, kickRequest{session.ID, reason, admin.CallerOf(ctx).Operator("")}) {
			complete = complete && r.Err == nil
			if r.Out {
				users = append(users, session.User)
			}
		}
	}

	slices.Sort(users)
	return slices.Compact(users), complete
}

// Routes is the service's part of the admin API.
func Routes(s *Service) []admin.Route {
	return []admin.Route{
		admin.ListSessions.HandleRequest(func(ctx context.Context, r *http.Request, _ admin.None) (admin.SessionList, error) {
			return s.List(admin.Scoped(ctx, r), r.URL.Query().Get("user"))
		}),
		admin.KickSession.HandleRequest(func(ctx context.Context, r *http.Request, _ admin.None) (admin.KickAnswer, error) {
			return s.Kick(ctx, r.PathValue("id"), r.URL.Query().Get("reason"), admin.CallerOf(ctx).Operator(r.URL.Query().Get("by")))
		}),
	}
}
