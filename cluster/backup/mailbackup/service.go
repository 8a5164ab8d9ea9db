// Package mailbackup backs up the backends' mail on a schedule, and reports backups that are late, incomplete or corrupt.
//
// A coordinator with backup.mail.repository is a backup node, and the only writer of that repository. It keeps no local
// state. It publishes a summary as a setting, from which any node notices that the backups have stopped.
package mailbackup

import (
	"context"
	"io"
	"slices"
	"sync"
	"time"

	"murder/cluster/admin"
	"murder/cluster/backends"
	"murder/cluster/peer/identity"
	"murder/cluster/peer/outcome"
	"murder/cluster/service"
	"murder/fsm"
	"murder/internal/config"
	"murder/internal/mailrepo"
	"murder/internal/mbox"
	"murder/internal/objstore"
)

// Config connects the service to its process.
type Config struct {
	Backends *backends.Registry
	// Settings returns the configuration in use.
	Settings func() config.MailBackup
	// SaveMap writes a backup of the map.
	SaveMap func(context.Context, io.Writer) error
	TempDir string
}

// Service backs up mail. Call Register before the node starts.
type Service struct {
	host  *service.Host
	cfg   Config
	admin backends.Admin
	gate  gate
	wake  chan struct{}

	refreshing sync.Mutex

	mu      sync.Mutex
	tasks   []*Task // oldest first
	known   knowledge
	tried   time.Time // when the last full run ended
	failure string    // of that run
}

// Register adds the service to a node.
func (s *Service) Register(h *service.Host, cfg Config) {
	s.host, s.cfg, s.wake = h, cfg, make(chan struct{}, 1)
	// A restored backend's old mail must not become the newest backup.
	s.admin = cfg.Backends.Admin(backends.ReachInService).Verified()
	s.gate.changed.L = &s.gate.mu

	svc := service.Service{Name: "mail backups", Calls: s.calls()}
	if h.Role == identity.Coordinator {
		svc.Run, svc.Describe, svc.Metrics = s.schedule, s.describe, collector{s}
	}
	h.Register(svc)
}

// Reload applies changed settings. A run continues with its old ones, unless the repository has changed.
func (s *Service) Reload() {
	select {
	case s.wake <- struct{}{}:
	default:
	}
}

// Nodes returns the backup nodes, sorted. Before cluster version 8, a node knows only about itself.
func (s *Service) Nodes() (nodes []fsm.Node) {
	for _, b := range s.records() {
		if n, member := s.host.State().Node(b.Node); member {
			nodes = append(nodes, n)
		}
	}
	return nodes
}

func (s *Service) store(cfg config.MailBackup) (objstore.Store, error) {
	if cfg.Repository == "" {
		return nil, outcome.Refuse("%s is not a backup node: set backup.mail.repository there, or use a coordinator that has it", s.host.ID)
	}
	return objstore.Open(cfg.Repository, objstore.Options{CredentialsFile: cfg.CredentialsFile, TempDir: s.cfg.TempDir})
}

// Repository opens this node's repository for reading, also if it belongs to a lost cluster.
func (s *Service) Repository(ctx context.Context) (*mailrepo.Repository, error) {
	cfg := s.cfg.Settings()
	store, err := s.store(cfg)
	if err != nil {
		return nil, err
	}

	key, err := mailrepo.ReadKey(cfg.KeyFile)
	if err != nil {
		return nil, outcome.Refuse("%w: for a new repository, run murderctl backup mail init on %s; otherwise install the copy of its key", err, s.host.ID)
	}

	repo, err := mailrepo.Open(ctx, store, key, s.cfg.TempDir)
	if err != nil {
		return nil, outcome.Refuse("%s: %w", cfg.Repository, err)
	}
	return repo, nil
}

func (s *Service) clusterID() string { return s.host.State().Setting(fsm.SettingClusterID) }

// checkWriter refuses a repository that another node writes: each node's sweep would delete the other's new objects.
func (s *Service) checkWriter(h mailrepo.Header) error {
	switch {
	case h.ClusterID != s.clusterID():
		return outcome.Refuse("the repository belongs to cluster %s: if that is lost, restore its map and mail first, "+
			"and then run murderctl backup mail init --take-over on %s", h.ClusterID, s.host.ID)
	case h.Node != s.host.ID:
		return outcome.Refuse("the repository belongs to node %s: give each backup node its own, or replace that node with "+
			"murderctl backup mail init --take-over on %s", h.Node, s.host.ID)
	}
	return nil
}

// write runs f as the repository's only writer. It reads the header each time, because another node may have taken over.
func (s *Service) write(ctx context.Context, kind access, f func(context.Context, *mailrepo.Repository) error) error {
	return s.gate.hold(ctx, kind, func(ctx context.Context) error {
		repo, err := s.Repository(ctx)
		if err != nil {
			return err
		}
		if err := s.checkWriter(repo.Header); err != nil {
			return err
		}
		return f(ctx, repo)
	})
}

// Exclusive runs f as the repository's only writer. It interrupts a run, which continues afterwards, or a sweep, which
// the next run repeats.
func (s *Service) Exclusive(ctx context.Context, f func(*mailrepo.Repository) error) error {
	defer s.Reload() // f may have changed the newest run
	return s.write(ctx, urgent, func(_ context.Context, repo *mailrepo.Repository) error { return f(repo) })
}

// Reading keeps sweeps from deleting anything until done is called.
func (s *Service) Reading() (done func()) { return s.gate.read() }

// listed returns backup.mail.backends as the map spells them.
func (s *Service) listed(cfg config.MailBackup) (list []string) {
	for _, name := range cfg.Backends {
		list = append(list, s.backendName(name))
	}
	return list
}

// covers reports whether a backend is a repository's job. A pair counts as one backend, whichever server is active.
func covers(v *fsm.View, all []admin.MailBackup, b admin.MailBackup, server mbox.Server) bool {
	lists := func(b admin.MailBackup) bool {
		return slices.ContainsFunc(b.Backends, func(name string) bool { return v.MoveEnd(mbox.Server(name)) == v.MoveEnd(server) })
	}
	if len(b.Backends) > 0 {
		return lists(b)
	}
	return !slices.ContainsFunc(all, func(other admin.MailBackup) bool {
		_, member := v.Node(other.Node)
		return member && lists(other)
	})
}
