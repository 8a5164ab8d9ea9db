package mailrestore

import (
	"cmp"
	"context"
	"errors"
	"io"
	"net/mail"
	"slices"
	"strings"
	"time"

	"murder/cluster/admin"
	"murder/cluster/admin/names"
	"murder/cluster/consensus/lineage"
	"murder/cluster/peer/outcome"
	"murder/fsm"
	"murder/internal/mailrepo"
	"murder/internal/mbox"
	"murder/internal/spool"
)

const (
	maxHeader  = 1 << 20
	maxMatches = 1000 // messages with one Message-ID
)

// restoreName plans all accounts of a name before it writes any. There are several only below a shared mailbox.
func (t *task) restoreName(ctx context.Context) error {
	scope, history, err := t.resolve(ctx)
	if err != nil || scope == "" {
		return err
	}
	roots := []mbox.Name{fsm.MoveRoot(scope)}
	for _, e := range history {
		if e.Name.Below(scope) && !t.Only && !t.Lost && e.Run.Equal(history[0].Run) {
			roots = append(roots, e.Name)
		}
	}

	var parts []string
	var chosen []selection
	for _, root := range roots {
		s, err := t.choose(ctx, root, history)
		if err != nil {
			return err
		}
		if s.scope = scope; s.entry.Index == "" {
			continue
		}
		err = t.withAccount(ctx, s, func(a *account) error {
			parts = append(parts, s.entry.Index, string(a.root), string(a.server))
			return a.describe(ctx)
		})
		if err != nil {
			return err
		}
		chosen = append(chosen, s)
	}

	if apply, err := t.confirm(parts...); !apply {
		return err
	}
	for _, s := range chosen {
		if err := t.apply(ctx, s); err != nil {
			return err
		}
	}
	return nil
}

// resolve returns what the typed name means, and the backups that it may have, newest first. The map's names come first.
func (t *task) resolve(ctx context.Context) (scope mbox.Name, history []mailrepo.Entry, err error) {
	v, spellings := t.host.State(), []mbox.Name{mbox.Name(t.Name)}
	if scope = spellings[0]; !t.Lost {
		spellings = names.Spellings(t.ns, t.Name, true)
		scope, err = t.resolveTyped(v, t.Name, func(name mbox.Name) bool { return t.inMap(v, name) })
	}
	if err != nil {
		return "", nil, err
	}

	root, live := fsm.MoveRoot(scope), ""
	if scope != "" {
		if live, err = t.liveIdentity(ctx, root); err != nil {
			return "", nil, err
		}
		life := cmp.Or(lineage.Read(v, 0).Current[root], new(lineage.Life))
		spellings = []mbox.Name{scope, life.EarlierName, life.LastLeft}
	}
	covers := func(e mailrepo.Entry, name mbox.Name) bool {
		return name != "" && (e.Name == fsm.MoveRoot(name) || e.Name.Below(name) && !e.Name.IsInbox())
	}
	history, err = t.repo.History(ctx, func(e mailrepo.Entry) bool {
		named := slices.ContainsFunc(spellings, func(name mbox.Name) bool { return covers(e, name) })
		return (named || e.Identity == live) && (t.At.IsZero() || !e.Run.After(t.At))
	})
	if err != nil || scope != "" {
		return scope, history, err
	}

	scope, err = t.resolveTyped(v, t.Name, func(name mbox.Name) bool {
		return slices.ContainsFunc(history, func(e mailrepo.Entry) bool { return covers(e, name) })
	})
	return scope, history, err
}

// resolveTyped is names.Resolve for folders that need not exist.
func (t *task) resolveTyped(v *fsm.View, typed string, eligible func(mbox.Name) bool) (mbox.Name, error) {
	return names.Resolve(t.ns, typed, func(name mbox.Name) bool {
		_, exists := v.Get(name)
		return (exists || !names.IgnoresDomain(t.ns, typed, name)) && eligible(name)
	})
}

// inMap reports whether the map has a mailbox's account.
func (t *task) inMap(v *fsm.View, name mbox.Name) bool {
	_, exists := v.Get(fsm.MoveRoot(name))
	return exists && !t.ns.IsDeleted(name)
}

// liveIdentity returns "" for a mailbox that no backend serves.
func (t *task) liveIdentity(ctx context.Context, name mbox.Name) (string, error) {
	v := t.host.State()
	record, exists := v.Get(name)
	server := record.Location.Server()
	if !exists || v.Standby(server) || v.Restoring(name) {
		return "", nil
	}

	c, err := t.admin.Dial(ctx, server)
	if err != nil {
		return "", outcome.Refuse("%s is on %s: %v. If its mail is lost, see docs/runbooks/restore-mail.md#restore-a-backend", name, server, err)
	}
	defer c.Close()
	states, err := c.States(ctx, []mbox.Name{name})
	if len(states) == 0 {
		return "", err
	}
	return states[0].Identity(), err
}

// choose returns the newest backup of the account that has a name, or that had it last. Its entry is zero if there is none.
func (t *task) choose(ctx context.Context, root mbox.Name, history []mailrepo.Entry) (s selection, _ error) {
	live, err := t.liveIdentity(ctx, root)
	if err != nil {
		return s, err
	}
	v := t.host.State()
	named := slices.IndexFunc(history, func(e mailrepo.Entry) bool { return e.Name == root })
	own := slices.IndexFunc(history, func(e mailrepo.Entry) bool {
		home, taken := t.home(v, e)
		if live != "" { // two users can have one identity: see mailsave
			return e.Identity == live && (home == root || e.Name == root)
		}
		return home == root && !taken
	})

	switch s.root = root; {
	case named >= 0 && t.Into != "":
		own = named
	case own >= 0 && (named < 0 || t.inMap(v, root) || own <= named):
	case named < 0 || t.Lost:
		return s, nil
	default:
		var taken bool
		if s.root, taken = t.home(v, history[named]); taken || t.inMap(v, root) {
			return s, errOtherOwner(history[named])
		}
		own = named
	}

	s.entry, s.typedRoot = history[own], root
	if t.MessageID == "" {
		return s, nil
	}
	s.entry, s.matches, err = t.search(ctx, slices.DeleteFunc(slices.Clone(history), func(e mailrepo.Entry) bool { return e.ID != s.entry.ID }))
	return s, err
}

func errOtherOwner(e mailrepo.Entry) error {
	return outcome.Refuse("the backup of %s is of another account than the one that has this name now. If its mail is meant for someone, "+
		"an administrator can name their folder: %s", e.Name,
		admin.Suggest("backup mail restore", e.Name, "--at", e.Run.UTC().Format(time.RFC3339), "--into", "FOLDER"))
}

// search returns the first of an account's backups that has the Message-ID, and the GUIDs of those messages. It reads each message once.
func (t *task) search(ctx context.Context, backups []mailrepo.Entry) (found mailrepo.Entry, matches map[string]bool, _ error) {
	read := spool.Table{Dir: t.repo.TempDir}
	defer read.Close()
	bare := func(id string) string { return strings.Trim(id, "<> \t") }
	matches = map[string]bool{}
	examine := func(guid string, file *io.SectionReader) error {
		read.Set(guid, 1)
		m, err := mail.ReadMessage(io.LimitReader(file, maxHeader))
		if err == nil && bare(m.Header.Get("Message-Id")) == bare(t.MessageID) && len(matches) < maxMatches {
			matches[guid] = true
		}
		return nil
	}

	for _, e := range slices.CompactFunc(backups, func(a, b mailrepo.Entry) bool { return a.Index == b.Index }) {
		index, err := t.repo.OpenIndex(ctx, e)
		if err == nil {
			err = index.Files(ctx, func(guid string) bool { return read.Get(guid) == 0 }, examine)
			index.Close()
		}
		if errors.Is(err, mailrepo.ErrCorrupt) {
			t.note("WARNING: a backup could not be searched completely: %v", err)
		} else if err != nil {
			return found, nil, err
		}
		if len(matches) > 0 {
			return e, matches, nil
		}
	}
	return found, nil, nil
}
