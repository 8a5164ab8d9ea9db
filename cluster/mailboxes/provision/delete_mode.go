package provision

import (
	"context"
	"crypto/rand"
	"errors"
	"strings"
	"sync"
	"time"

	"murder/cluster/admin/names"
	"murder/cluster/pairs/replication"
	"murder/internal/cyrusadmin"
	"murder/internal/cyrussync"
	"murder/internal/mbox"
)

const (
	// modeLifetime lets a plan and its confirmation, or a script's deletions, share one test.
	modeLifetime = time.Minute
	probeTimeout = 2 * time.Minute
)

// deleteModes caches when each backend last kept a deleted mailbox.
type deleteModes struct {
	mu      sync.Mutex
	delayed map[mbox.Server]time.Time
}

// delaysDeletion reports whether a backend has delete_mode: delayed. No command shows that option, and old copies prove nothing,
// so it creates and deletes an empty user.
func (s *Service) delaysDeletion(ctx context.Context, server mbox.Server, partition string) (bool, error) {
	s.modes.mu.Lock()
	tested := s.modes.delayed[server]
	s.modes.mu.Unlock()
	if time.Since(tested) < modeLifetime {
		return true, nil
	}

	ctx, cancel := context.WithTimeout(context.WithoutCancel(ctx), probeTimeout) // what is created must be deleted
	defer cancel()
	c, err := s.dial(ctx, server)
	if err != nil {
		return false, err
	}
	defer c.Close()

	probe := mbox.Name("user." + cyrussync.ProbePrefix + strings.ToLower(rand.Text()[:12]))
	if err := c.CreateOn(ctx, probe, partition); err != nil {
		return false, err
	}
	if err := s.deleteProbe(ctx, c, probe); err != nil {
		return false, err
	}
	copies := names.Deleted(s.host.State(), c.Namespace(), probe)
	if len(copies) == 0 {
		return false, nil
	}

	s.awaitRename(ctx, c)
	if err := s.deleteProbe(ctx, c, copies[0].Name); err != nil {
		s.host.Log.Warn("an empty test mailbox is left for cyr_expire", "mailbox", copies[0].Name, "backend", server, "err", err)
	}

	s.modes.mu.Lock()
	defer s.modes.mu.Unlock()
	s.modes.delayed[server] = time.Now()
	return true, nil
}

// awaitRename lets a replica follow a delayed deletion, which is a rename, before the copy is gone. It would otherwise keep the
// old name: Cyrus before 3.6 logs no deletion of that (mboxlist.c, mboxlist_renamemailbox; sync_support.c, sync_do_mailboxes).
func (s *Service) awaitRename(ctx context.Context, c *cyrusadmin.Client) {
	site, server := replication.Site(s.host, s.admin), c.Conn().Server
	if !c.HasSieveFolders() && site.Peers(server).Replica != "" {
		site.Flush(ctx, server)
	}
}

func (s *Service) deleteProbe(ctx context.Context, c *cyrusadmin.Client, name mbox.Name) error {
	f, err := c.Folder(ctx, name)
	if err != nil {
		return err
	}
	folders := []cyrusadmin.Folder{f}
	ids, err := cyrussync.CheckIDs(ctx, c, folders)
	if err != nil {
		return err
	}

	err = cyrussync.DeleteInUse(ctx, c, folders, ids)
	return errors.Join(err, s.correctMap(ctx, c, []mbox.Entry{{Name: name, Location: mbox.At(c.Conn().Server, f.Partition), ACL: f.ACL}}))
}
