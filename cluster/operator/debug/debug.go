// Package debug serves the diagnostic files of murderctl debug. It uses neither the leader nor the log, so it works without a quorum.
package debug

import (
	"cmp"
	"context"
	"fmt"
	"io"
	"net/http"
	"strconv"

	"murder/cluster/admin"
	"murder/cluster/peer/identity"
	"murder/cluster/peer/outcome"
	"murder/cluster/service"
)

var callFile = service.Method[request, admin.DebugFile]{Name: "debug-file", Access: service.Coordinators}

const onlyCoordinator = "only a coordinator can collect the files of other nodes"

// Config is what the service needs of its process.
type Config struct {
	Settings func(io.Writer) error // without passwords
	Metrics  func(io.Writer) error
}

// Service creates this node's files, and on a coordinator fetches those of others. Call Register before the node starts.
type Service struct {
	host *service.Host
	cfg  Config
}

type request struct {
	File    string `json:"file"`
	Seconds int    `json:"seconds"` // of a CPU profile
}

// Register adds the service to a node.
func (s *Service) Register(h *service.Host, cfg Config) {
	s.host, s.cfg = h, cfg
	h.Register(service.Service{Name: "debug", Calls: []service.Call{
		callFile.Handle(func(ctx context.Context, _ identity.Member, req request) (admin.DebugFile, error) {
			return s.create(ctx, req), nil
		}),
	}})
}

func (s *Service) index(context.Context, admin.None) (admin.DebugIndex, error) {
	index := admin.DebugIndex{Nodes: []string{s.host.ID}, Files: files, Missing: map[string]string{}}
	for n := range s.host.State().Nodes {
		switch {
		case n.ID == s.host.ID:
		case s.host.Role == identity.Coordinator:
			index.Nodes = append(index.Nodes, n.ID)
		default:
			index.Missing[n.ID] = onlyCoordinator
		}
	}
	return index, nil
}

// fetch leaves it to the other node to check this one's role.
func (s *Service) fetch(ctx context.Context, r *http.Request, _ admin.None) (file admin.DebugFile, err error) {
	seconds, err := strconv.Atoi(cmp.Or(r.URL.Query().Get("seconds"), "1"))
	if err != nil || seconds < 1 || seconds > admin.MaxProfileSeconds {
		return file, &admin.Error{Code: http.StatusBadRequest, Message: fmt.Sprintf("seconds must be a number from 1 to %d", admin.MaxProfileSeconds)}
	}
	id := r.PathValue("node")
	if _, ok := s.host.State().Node(id); !ok && id != s.host.ID {
		return file, outcome.Refuse("node %.80q is not a member", id)
	}

	return callFile.Call(ctx, s.host, s.host.Node(id), request{r.PathValue("file"), seconds})
}

// Routes is the service's part of the admin API.
func Routes(s *Service) []admin.Route {
	return []admin.Route{
		admin.ListDebugFiles.Handle(s.index),
		admin.GetDebugFile.HandleRequest(s.fetch),
	}
}
