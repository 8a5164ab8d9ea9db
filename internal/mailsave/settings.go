package mailsave

import (
	"cmp"
	"context"
	"fmt"
	"slices"
	"sync"

	"murder/internal/cyrusadmin"
	"murder/internal/cyrussync"
	"murder/internal/mailrepo"
	"murder/internal/mbox"
)

// readSettings runs each time, because no change of these shows in a folder's state.
func (a *account) readSettings(ctx context.Context, folders []cyrusadmin.Folder) (s mailrepo.Settings, err error) {
	for _, f := range folders {
		if f.QuotaRoot != f.Name {
			continue
		}
		quota, err := a.c.QuotaLimits(ctx, f.Name)
		if err != nil {
			return s, err
		}
		if quota.Root != "" {
			s.Quotas = append(s.Quotas, quota)
		}
	}
	if s.Seen, err = a.seenIn(ctx, a.c, folders); err != nil || !a.root.IsInbox() {
		return s, err
	}

	user, _ := a.c.Namespace().Owner(a.root)
	for _, annotation := range a.annotations[user] {
		s.Annotations = append(s.Annotations, mailrepo.Annotation{Entry: annotation.Entry, Value: []byte(annotation.Value)})
	}

	meta, err := a.c.MetaOutsideFolders(ctx, a.root)
	if err != nil {
		return s, err
	}
	s.Subscriptions = meta.Subscriptions
	for _, name := range slices.Sorted(slices.Values(meta.Scripts)) {
		text, err := a.c.ScriptText(ctx, a.root, meta, name)
		if err != nil {
			return s, err
		}
		s.Scripts = append(s.Scripts, mailrepo.Script{Name: name, Text: []byte(text), Active: name == meta.ActiveScript})
	}
	return s, nil
}

// seenCache has what users have read in other owners' folders. Cyrus stores that by reader, and each is asked once.
type seenCache struct {
	mu       sync.Mutex
	asked    map[mbox.UserID]bool
	everyone bool
	states   map[string][]mailrepo.Seen // by unique ID
}

// seenIn returns the other readers' states of some folders.
func (s *source) seenIn(ctx context.Context, c *cyrusadmin.Client, folders []cyrusadmin.Folder) (list []mailrepo.Seen, _ error) {
	named, everyone := cyrussync.Readers(folders)
	if len(named) == 0 && !everyone {
		return nil, nil
	}

	cache, readers := &s.seen, slices.Clone(named)
	cache.mu.Lock()
	defer cache.mu.Unlock()
	if everyone && !cache.everyone {
		for root := range s.Map.Accounts {
			if user, ok := c.Namespace().Owner(root); ok {
				readers = append(readers, user)
			}
		}
		slices.Sort(readers)
	}
	readers = slices.DeleteFunc(slices.Compact(readers), func(u mbox.UserID) bool { return cache.asked[u] })

	var found []mailrepo.Seen
	err := c.SeenBy(ctx, readers, func(user mbox.UserID, seen cyrusadmin.Seen) {
		found = append(found, mailrepo.Seen{User: user, Seen: seen})
	})
	if err != nil {
		return nil, fmt.Errorf("reading other users' seen state: %w", err)
	}
	for _, seen := range found {
		cache.states[seen.UniqueID] = append(cache.states[seen.UniqueID], seen)
	}
	for _, user := range readers {
		cache.asked[user] = true
	}
	cache.everyone = cache.everyone || everyone

	// Which of the others have been asked depends on the order of the accounts.
	for _, f := range folders {
		list = append(list, cache.states[f.UniqueID]...)
	}
	list = slices.DeleteFunc(list, func(s mailrepo.Seen) bool { return !everyone && !slices.Contains(named, s.User) })
	slices.SortStableFunc(list, func(a, b mailrepo.Seen) int { return cmp.Compare(a.User, b.User) })
	return list, nil
}
