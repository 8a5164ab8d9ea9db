package mailbackup

import (
	"context"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"syscall"
	"time"

	"murder/cluster/peer/outcome"
	"murder/fsm"
	"murder/internal/mailrepo"
)

// InitRequest creates a repository, unless the node has one.
type InitRequest struct {
	// TakeOver makes the node the writer of another node's or cluster's repository.
	TakeOver bool `json:"take_over,omitempty"`
}

// InitResult describes a backup node's repository.
type InitResult struct {
	Node       string    `json:"node"`
	Repository string    `json:"repository"`
	KeyFile    string    `json:"key_file"`
	Changed    bool      `json:"changed"`
	NextRun    time.Time `json:"next_run,omitzero"`
	// NeedsKey asks the client to generate KeyFile for the group Group, and to repeat the request. The daemon cannot write
	// to its configuration directory.
	NeedsKey bool `json:"needs_key,omitempty"`
	Group    int  `json:"group,omitempty"`
	// Forwarded says that Node is not the one that the client is connected to.
	Forwarded bool `json:"forwarded,omitempty"`
}

func (s *Service) initialize(ctx context.Context, req InitRequest) (InitResult, error) {
	cfg := s.cfg.Settings()
	result := InitResult{Node: s.host.ID, Repository: cfg.Repository, KeyFile: cfg.KeyFile}
	store, err := s.store(cfg)
	if err != nil {
		return result, err
	}
	exists, err := store.Exists(ctx, "repository.json")
	if err != nil {
		return result, err
	}

	key, err := mailrepo.ReadKey(cfg.KeyFile)
	switch missing := errors.Is(err, fs.ErrNotExist); {
	case missing && exists:
		return result, outcome.Refuse("%s has a repository, but its key is missing: install your copy as %s, readable for murderd", cfg.Repository, cfg.KeyFile)
	case missing:
		result.NeedsKey, result.Group = true, os.Getegid()
		return result, nil
	case err != nil:
		return result, err
	case exists:
		result.Changed, err = s.adopt(ctx, req.TakeOver)
	default:
		result.Changed, err = true, mailrepo.Init(ctx, store, key, s.clusterID(), s.host.ID)
	}
	if errors.Is(err, syscall.EROFS) {
		err = fmt.Errorf("%w: add the directory to ReadWritePaths with systemctl edit murderd, and restart it", err)
	}
	if err != nil {
		return result, err
	}

	if result.Changed {
		s.mu.Lock()
		s.failure = "" // a run before this had no repository to write to
		s.mu.Unlock()
	}
	s.refresh(ctx)
	s.Reload()
	result.NextRun = s.nextRun()
	return result, nil
}

// adopt checks that an existing repository is this node's, or makes it so.
func (s *Service) adopt(ctx context.Context, takeOver bool) (changed bool, err error) {
	repo, err := s.Repository(ctx)
	if err != nil {
		return false, err
	}
	former := repo.Header
	if err := s.checkWriter(former); err == nil || !takeOver {
		return false, err
	}

	if err := repo.TakeOver(ctx, s.clusterID(), s.host.ID); err != nil {
		return false, err
	}
	if former.ClusterID == s.clusterID() && s.host.State().Setting(settingPrefix+former.Node) != "" {
		err = s.host.Propose(ctx, fsm.SetSetting{Key: settingPrefix + former.Node})
	}
	return true, err
}
