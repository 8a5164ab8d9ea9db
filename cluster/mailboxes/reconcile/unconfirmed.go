package reconcile

import (
	"context"
	"encoding/json"
	"maps"
	"slices"
	"strconv"
	"time"

	"murder/fsm"
	"murder/internal/mbox"
	"murder/internal/sleep"
)

// The leader keeps the two settings by which frontends know when "no such user" is not certain: see fsm.View.Unconfirmed.

const (
	// settingProgress holds a progress, so that a new leader continues where the last one stopped.
	settingProgress = fsm.SettingIncomplete + "-progress"
	// maxIncomplete is how long a backend that never responds keeps the map incomplete. By then MTAs have given up on the
	// first messages (Postfix: maximal_queue_lifetime).
	maxIncomplete = 5 * 24 * time.Hour
	// maxRestore is when a restore that has not reported its end is assumed to have been interrupted.
	maxRestore = time.Hour
)

// deletions are the deleted inboxes whose backends have not been asked about them yet.
type deletions struct {
	pending map[mbox.Name]uint64 // with the index of the deletion
	newest  uint64               // the last such index
	seen    uint64               // all deletions up to here are known
}

// checked confirms the deletions that a look has covered. It returns those that need another look.
func (d *deletions) checked(names []mbox.Name, look *Report) (again []mbox.Name) {
	for _, name := range names {
		switch index, pending := d.pending[name]; {
		case !pending, look.Permanent:
		case look.Error != "" || look.Postponed > 0: // the backend may still have the inbox
			again = append(again, name)
		case index <= look.Index:
			delete(d.pending, name)
		}
	}
	return again
}

// followChanges queues a look for every record that a backend deletes: a clone may have done it.
func (l *leader) followChanges() {
	for l.ctx.Err() == nil {
		v := l.host.State()
		checked, _ := strconv.ParseUint(v.Setting(fsm.SettingChecked), 10, 64) // 0 if it is not set
		l.mu.Lock()
		for t := range v.Tombstones {
			if t.Deleted > checked && t.Name.IsInbox() && t.Unconfirmed(l.host.Now().Unix()) {
				l.deleted(t)
			}
		}
		l.deletions.seen = v.Index()
		l.mu.Unlock()
		for index := v.Index(); ; {
			changes, next, err := l.host.Changes(l.ctx, index)
			if err != nil {
				break
			}
			index = next
			l.changed(changes, index)
		}
		sleep.For(l.ctx, 100*time.Millisecond) // the feed has moved on, or the term is over
	}
}

func (l *leader) changed(changes []mbox.Change, index uint64) {
	v := l.host.State()
	l.mu.Lock()
	defer l.mu.Unlock()
	l.deletions.seen = index
	if len(changes) == 0 && (v.Incomplete() || l.newMap.Load()) { // perhaps a restore or cluster init has just ended
		signal(l.poke)
	}
	for _, c := range changes {
		if c.State == mbox.Absent {
			if t, ok := v.Tombstone(c.Name); ok && t.ByBackend() {
				l.deleted(t)
			}
		} else if b := l.backends[c.Location.Server()]; b != nil && b.last.Stray.Count > 0 && c.Name.IsInbox() && c.Old.Server() != b.server {
			signal(b.wake) // a resolved conflict may have brought the inbox to its folders
		}
	}
}

// deleted queues the look. The caller holds mu.
func (l *leader) deleted(t fsm.Tombstone) {
	b := l.backends[t.Location.Server()]
	if !l.automatic || b == nil && !t.Name.IsInbox() {
		return
	}
	if t.Name.IsInbox() {
		l.deletions.newest = max(l.deletions.newest, t.Deleted)
		signal(l.poke)
	}
	if b != nil {
		if b.look(t.Name); t.Name.IsInbox() {
			l.deletions.pending[t.Name] = t.Deleted
		}
	}
}

// publishChecked keeps fsm.SettingChecked: it exists while rounds are automatic, and advances after inboxes were deleted.
func (l *leader) publishChecked() error {
	v, now := l.host.State(), l.host.Now().Unix()
	l.mu.Lock()
	d := &l.deletions
	maps.DeleteFunc(d.pending, func(name mbox.Name, _ uint64) bool {
		t, ok := v.Tombstone(name)
		return !ok || !t.Unconfirmed(now)
	})
	checked, automatic := min(d.seen, d.newest), l.automatic
	for _, index := range d.pending {
		checked = min(checked, index-1)
	}
	l.mu.Unlock()
	stored := setting(v, fsm.SettingChecked)
	published, _ := strconv.ParseUint(stored.Value, 10, 64) // 0 if it is not set
	switch {
	case !automatic && stored.Value != "":
		return l.store(stored, "")
	case automatic && (stored.Value == "" || checked > published):
		return l.store(stored, strconv.FormatUint(checked, 10))
	}
	return nil
}

// setting returns a setting with its index, which is fsm.IfAbsent if it is not set.
func setting(v *fsm.View, key string) fsm.Setting {
	for s := range v.Settings {
		if s.Key == key {
			return s
		}
	}
	return fsm.Setting{Key: key, Index: fsm.IfAbsent}
}

// store replaces a setting unless it has changed.
func (l *leader) store(old fsm.Setting, value string) error {
	ctx, cancel := context.WithTimeout(l.ctx, writeLimit)
	defer cancel()
	return l.host.Propose(ctx, fsm.SetSetting{Key: old.Key, Value: value, IfIndex: old.Index})
}

// mapIsNew reports whether the map has never had a record, and can be compared with the backends, which may have users.
func (s *Service) mapIsNew() bool {
	v := s.host.State()
	neverUsed := v.EventCount() == 0
	return neverUsed && v.Len() == 0 && !v.Incomplete() && !v.Reconciled() && s.unable() == nil && s.cfg.Every() > 0
}

// holdIfNew marks a map that was new when the term began as incomplete.
func (l *leader) holdIfNew() error {
	v := l.host.State()
	if !l.newMap.Load() {
		return nil
	}

	if hold := setting(v, fsm.SettingIncomplete); hold.Value == "" { // else a restore has begun
		if err := l.store(hold, fsm.IncompleteNew); err != nil {
			return err
		}
	}
	l.newMap.Store(false)
	return nil
}

// progress lists the backends that have been read since the map became incomplete.
type progress struct {
	Index uint64        `json:"index"` // of fsm.SettingIncomplete
	Since int64         `json:"since"` // Unix seconds
	Done  []mbox.Server `json:"done"`
}

// updateHold clears fsm.SettingIncomplete once every known backend has had a round or has pushed twice. One push is not
// enough: what has moved is accepted only after the former holder has reported that it lacks it.
func (l *leader) updateHold() error {
	v, now := l.host.State(), l.host.Now()
	hold, stored := setting(v, fsm.SettingIncomplete), setting(v, settingProgress)
	if hold.Value == "" {
		l.mu.Lock()
		l.pending, l.since = nil, time.Time{}
		l.mu.Unlock()
		if stored.Value != "" {
			return l.store(stored, "")
		}
		return nil
	}
	var p progress
	fresh := json.Unmarshal([]byte(stored.Value), &p) != nil || p.Index != hold.Index
	if fresh {
		p = progress{Index: hold.Index, Since: now.Unix()}
	}
	age, restoring := now.Sub(time.Unix(p.Since, 0)), hold.Value == fsm.IncompleteRestoring

	l.mu.Lock()
	l.pending, l.since = nil, time.Unix(p.Since, 0)
	read := func(b *backend) bool { return b != nil && !restoring && max(b.complete, b.pushes[0]) >= hold.Index }
	for _, server := range slices.Sorted(maps.Keys(l.backends)) {
		switch b := l.backends[server]; {
		case slices.Contains(p.Done, server):
		case read(b), read(l.backends[b.last.Servername]): // the second: it is another name for that backend
			p.Done = append(p.Done, server)
		default:
			if l.pending = append(l.pending, server); fresh && !restoring && hold.Value != fsm.IncompleteNew {
				signal(b.wake)
			}
		}
	}
	// A new cluster waits for its first backend, and only as long as it has rounds.
	over := len(l.pending) == 0 && !restoring && (len(p.Done) > 0 || hold.Value != fsm.IncompleteNew) ||
		hold.Value == fsm.IncompleteNew && !l.automatic
	l.mu.Unlock()

	switch value, err := json.Marshal(p); {
	case err != nil:
		return err
	case over || age > maxIncomplete:
		l.host.Log.Info("mail for unknown users is no longer deferred", "backends_read", len(p.Done))
		return l.store(hold, "")
	case restoring && age > maxRestore:
		return l.store(hold, fsm.IncompleteRestored)
	case string(value) != stored.Value:
		return l.store(stored, string(value))
	}
	return nil
}
