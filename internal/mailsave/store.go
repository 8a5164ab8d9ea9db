package mailsave

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"math"
	"slices"
	"strconv"
	"strings"
	"time"

	"murder/internal/cyrusadmin"
	"murder/internal/cyrussync"
	"murder/internal/mailrepo"
	"murder/internal/mbox"
)

// rounds limits how often the folders of an account that keeps changing are listed.
const rounds = 3

// copier writes a new backup of an account that has changed.
type copier struct {
	*account
	update   *mailrepo.Update
	previous mailrepo.Entry

	lists   map[string]mailrepo.Folder // the latest of each folder, by identity
	refused map[mbox.Name]error        // in the latest round
}

// store lists the changed folders until their states show that nothing has changed meanwhile. Otherwise a message that moves from
// a folder that is not yet listed into one that is would be in neither.
func (a *account) store(ctx context.Context, previous mailrepo.Entry, first snapshot, settings mailrepo.Settings, repair bool) (mailrepo.Entry, error) {
	update, err := a.Repository.Update(ctx, previous, a.began, func(object string) bool { return a.corrupt[object] })
	if err != nil {
		return previous, err
	}
	defer update.Close()

	c := &copier{account: a, update: update, previous: previous, lists: map[string]mailrepo.Folder{}}
	for _, f := range update.Earlier {
		c.lists[f.Identity] = f
	}

	last, settled := first, false
	for round := 1; !settled; round++ {
		if err := c.copyChanged(ctx, last, round == 1 && (repair || previous.Index == "")); err != nil {
			return previous, err
		}
		if round == rounds {
			break
		}

		before := last
		if last, err = c.reread(ctx, before); err != nil {
			return previous, err
		}
		settled = last.stamp(settings) == before.stamp(settings) && slices.Equal(last.omitted, before.omitted)
	}

	folders, unreadable, err := c.collect(ctx, last)
	if err == nil && !settled {
		err = update.Revive(folders, a.modSeqs(first, last))
	}
	if err != nil {
		return previous, err
	}

	e, err := update.Commit(ctx, mailrepo.Account{Root: a.root, Folders: folders, Settings: settings})
	e.Unreadable = append(unreadable, e.Unreadable...)
	e.Unreadable = e.Unreadable[:min(len(e.Unreadable), mailrepo.MaxUnreadable)]
	if settled && len(c.refused) == 0 {
		e.Stamp = last.stamp(settings)
	}
	return e, err
}

func (c *copier) reread(ctx context.Context, before snapshot) (snapshot, error) {
	if len(before.omitted) > 0 || len(c.refused) > 0 { // perhaps renamed or deleted
		_ = c.Map.Barrier(ctx) // with an older map, the folder keeps its backup
	}

	s, err := c.readFolders(ctx)
	if err == nil && s.folders[0].Identity() != before.folders[0].Identity() {
		err = fmt.Errorf("%s has just been replaced: %w", c.root, cyrusadmin.ErrNoMailbox)
	}
	return s, err
}

// copyChanged lists all changed folders before it fetches a message, so that their lists are from nearly one moment.
func (c *copier) copyChanged(ctx context.Context, s snapshot, fetchAll bool) error {
	c.refused = map[mbox.Name]error{}
	var due []cyrusadmin.Folder
	for _, f := range s.folders {
		list, known := c.lists[f.Identity()]
		if !known && !c.owns(f.Name) {
			continue
		}
		if list.Stamp == f.Stamp() {
			if fetchAll {
				due = append(due, f)
			}
			continue
		}

		list, err := c.update.List(f.Stamp(), func(w io.Writer) error { return c.c.Dump(ctx, f.Name, w) })
		switch {
		case err == nil && list.Identity == f.Identity():
			c.lists[list.Identity], due = list, append(due, f)
			c.count(func(p *Progress) { p.Listed++ })
		case err == nil || cyrussync.IsRefusal(err):
			c.refused[f.Name] = cmp.Or(err, cyrusadmin.ErrNoMailbox)
		default:
			return fmt.Errorf("listing %s: %w", f.Name, err)
		}
	}

	for _, f := range due {
		if err := c.fetch(ctx, f); err != nil {
			return fmt.Errorf("copying %s: %w", f.Name, err)
		}
	}
	return nil
}

// owns reports whether a folder that is new to the backup is this account's. A deleted one may be from an earlier owner of the
// name, unless it was deleted after a backup under that name. Cyrus: mboxname.c, mboxname_todeleted.
func (c *copier) owns(name mbox.Name) bool {
	if !c.c.Namespace().IsDeleted(name) {
		return true
	}

	seconds, _ := strconv.ParseInt(string(name[strings.LastIndexByte(string(name), '.')+1:]), 16, 64)
	deleted := time.Unix(seconds, 0)
	return c.previous.Name == c.root && deleted.After(c.previous.Saved) && !cyrussync.IsSetAside(c.c.Namespace(), name)
}

func (c *copier) fetch(ctx context.Context, f cyrusadmin.Folder) error {
	return c.update.Missing(c.lists[f.Identity()], func(batch []cyrusadmin.Record) error {
		return c.c.Fetch(ctx, f, batch, func(r cyrusadmin.Record, size int64, file io.Reader) error {
			if err := c.update.Add(ctx, r.GUID, file); err != nil {
				return err
			}
			c.count(func(p *Progress) { p.Fetched, p.Bytes = p.Fetched+1, p.Bytes+size })
			return c.pace(ctx, size)
		})
	})
}

// collect returns the folders of the backup, and describes those that could not be read. These keep their earlier lists.
func (c *copier) collect(ctx context.Context, s snapshot) (folders []mailrepo.Folder, unreadable []string, _ error) {
	identities, names := map[string]bool{}, map[mbox.Name]bool{}
	for _, state := range s.folders {
		identities[state.Identity()], names[state.Name] = true, true
		if f, listed := c.lists[state.Identity()]; listed {
			f.Name = state.Name
			folders = append(folders, f)
		} else if state.Name == c.root {
			return nil, nil, fmt.Errorf("listing %s: %w", c.root, cmp.Or(c.refused[c.root], cyrusadmin.ErrNoMailbox))
		}
		if err := c.refused[state.Name]; err != nil && !errors.Is(err, cyrusadmin.ErrNoMailbox) {
			unreadable = append(unreadable, fmt.Sprintf("%s: %v", state.Name, err))
		}
	}

	// Cyrus: a folder that was deleted with delete_mode: immediate stays in the map, and looks like one whose record the backend
	// has lost (sync_support.c, sync_mailbox_byentry).
	for _, name := range s.omitted {
		unreadable = append(unreadable, fmt.Sprintf("%s: %s cannot open it (if it was deleted there, run murderctl backend reconcile)", name, c.server))
	}

	for _, f := range c.update.Earlier {
		if identities[f.Identity] || names[f.Name] || c.c.Namespace().IsDeleted(f.Name) {
			continue
		}
		if !slices.Contains(s.omitted, f.Name) {
			if broken, err := c.c.Unreadable(ctx, f.Name); err != nil {
				return nil, nil, err
			} else if !broken {
				continue
			}
			unreadable = append(unreadable, fmt.Sprintf("%s: %s cannot open it", f.Name, c.server))
		}
		folders = append(folders, c.lists[f.Identity])
	}
	return folders, unreadable, nil
}

// modSeqs returns for each mail folder its mod-sequence when the backup began, for Update.Revive. In other folders, an expunge is
// an edit.
func (a *account) modSeqs(first, last snapshot) func(mailrepo.Folder) uint64 {
	since, isMail := map[string]uint64{}, map[string]bool{}
	for _, f := range first.folders {
		since[f.Identity()] = f.ModSeq
	}
	for _, f := range last.folders {
		isMail[f.Identity()] = f.IsMail()
	}

	return func(f mailrepo.Folder) uint64 {
		if !isMail[f.Identity] {
			return math.MaxUint64
		}
		return since[f.Identity]
	}
}
