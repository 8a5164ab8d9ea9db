package userlock

import (
	"context"
	"encoding/json"
	"io"
	"os"
	"slices"
	"sync"

	"murder/cluster/admin"
	"murder/cluster/peer/identity"
	"murder/cluster/peer/outcome"
	"murder/cluster/service"
	"murder/fsm"
	"murder/internal/atomicfile"
)

var callLine = service.Method[admin.RevokeRequest, []line]{Name: "revoke-line", Access: service.Relayed, NotToAgents: true}

const (
	commitTimeout = 3 * service.CallTimeout
	// maxRecentLines bounds recentLines, which only has to outlast one round of commands.
	maxRecentLines = 10_000
	maxDigest      = 64
)

// line is a node's line for the user or app password of a revocation.
type line struct {
	User     string `json:"user"`             // canonical
	Digest   string `json:"digest,omitempty"` // "" if the node has none to revoke
	SameFile bool   `json:"same_file"`        // the node uses the path that was edited
}

// recentLines lets an operator run the same command on each frontend, although each gets its own salt.
type recentLines struct {
	mu       sync.Mutex
	contents map[string]string // RevokeRequest.Contents by RevokeRequest.New
}

// current reports whether a line says the same as the new line of a request.
func (r *recentLines) current(digest string, req admin.RevokeRequest) bool {
	r.mu.Lock()
	defer r.mu.Unlock()
	if r.contents == nil || len(r.contents) >= maxRecentLines {
		r.contents = make(map[string]string)
	}
	r.contents[req.New] = req.Contents
	return req.Contents != "" && r.contents[digest] == req.Contents
}

func (s *Service) ownLine(_ context.Context, _ identity.Member, req admin.RevokeRequest) ([]line, error) {
	user, err := s.cfg.Namespace.Canonical(req.User)
	if err != nil || max(len(req.New), len(req.Contents)) > maxDigest {
		return nil, outcome.Refuse("%.80q cannot have such a credential", req.User)
	}

	file, digest := s.cfg.Line(string(user), req.Label)
	if s.recent.current(digest, req) {
		digest = ""
	}
	own, _ := os.Stat(file) // SameFile is false after an error
	edited, _ := os.Stat(req.File)
	return []line{{string(user), digest, os.SameFile(own, edited)}}, nil
}

// revoke makes all frontends refuse their lines for a credential that murderctl has removed or replaced in one file.
func (s *Service) revoke(ctx context.Context, req admin.RevokeRequest) (report admin.RevokeReport, _ error) {
	admin.Describe(ctx, req.User)
	if !s.host.Member() || s.host.Role == identity.Agent {
		return report, outcome.Refuse("this node is not a frontend or coordinator of a cluster")
	}

	lines := service.Survey(ctx, s.host, callLine, req)
	if !slices.ContainsFunc(lines.Items, func(l line) bool { return l.SameFile }) { // then the file is a draft
		return report, nil
	}

	removed := func(c fsm.Credential) bool { return c.ID == req.Old && c.State == fsm.CredentialRemoved }
	if req.New != "" && slices.ContainsFunc(s.host.State().Revocations(lines.Items[0].User), removed) {
		req.Old = "" // the user is new, and may just have been added on the other frontends too
	}
	return admin.RevokeReport{Missing: lines.Missing}, s.commit(ctx, revocations(req, lines.Items))
}

// revocations returns the rows for a request. The edited node may already have reloaded its file, so the request names its old line.
func revocations(req admin.RevokeRequest, lines []line) (rows []fsm.Credential) {
	state := fsm.CredentialRemoved
	if req.New != "" {
		state = fsm.CredentialReplaced
	}

	user := lines[0].User
	for _, l := range append(lines, line{Digest: req.Old}) {
		row := fsm.Credential{User: user, ID: l.Digest, State: state}
		if req.Old != "" && l.Digest != "" && !slices.Contains(rows, row) {
			rows = append(rows, row)
		}
	}
	if req.New != "" { // a plaintext password can return with the same line
		rows = append(rows, fsm.Credential{User: user, ID: req.New, State: fsm.CredentialCleared})
	}
	return slices.DeleteFunc(rows, func(row fsm.Credential) bool { return !row.Valid() })
}

// commit proposes the rows of the outbox, followed by new ones. If that fails, all of them wait there, also over a restart.
func (s *Service) commit(ctx context.Context, added []fsm.Credential) error {
	s.committing.Lock()
	defer s.committing.Unlock()
	var rows []fsm.Credential
	if data, err := os.ReadFile(s.cfg.Outbox); err == nil {
		_ = json.Unmarshal(data, &rows) // a corrupt file must not block new revocations
	}

	rows = append(rows, added...)
	if len(rows) > fsm.MaxCredentialRows {
		return outcome.Refuse("too many revocations wait for a leader, or for murderctl cluster finalize")
	}
	if len(added) > 0 {
		if _, err := atomicfile.Write(s.cfg.Outbox, 0o600, func(w io.Writer) error { return json.NewEncoder(w).Encode(rows) }); err != nil {
			return err
		}
	}

	switch {
	case len(rows) == 0:
		return nil
	case !s.host.State().Enabled(fsm.PutCredentials{}):
		return outcome.Refuse("the revocation waits for murderctl cluster finalize")
	case s.host.Leader() == "":
		return outcome.Refuse("the revocation waits for a leader")
	}
	ctx, cancel := context.WithTimeout(ctx, commitTimeout)
	defer cancel()
	if err := s.host.Propose(ctx, fsm.PutCredentials{Rows: rows}); err != nil {
		return err
	}
	return os.Remove(s.cfg.Outbox)
}
