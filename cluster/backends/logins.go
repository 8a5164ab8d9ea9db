package backends

import (
	"context"
	"slices"
	"strconv"
	"strings"
	"time"

	"murder/fsm"
	"murder/internal/mbox"
)

// A backend that holds no mailbox yet is nowhere in the map. That it is there, and can get the first new user, is known
// because it has signed on: Cyrus runs ctl_mboxlist -m when it starts.
const (
	// LoginTTL is how long a backend counts as present after it has signed on.
	LoginTTL      = 30 * 24 * time.Hour
	refreshAfter  = 12 * time.Hour // between two notes about one that is known
	maxLogins     = 256
	recordTimeout = 10 * time.Second
)

// RecordLogin records that a backend has logged in to MUPDATE. It does not wait for the cluster.
func (r *Registry) RecordLogin(server mbox.Server) {
	v, now := r.host.State(), r.host.Now()
	known := v.Backends(now.Add(-LoginTTL).Unix())
	if slices.Contains(v.Backends(now.Add(-refreshAfter).Unix()), server) || len(known) >= maxLogins && !slices.Contains(known, server) {
		return
	}
	notes := []fsm.SetSetting{{Key: fsm.SettingBackend + string(server), Value: strconv.FormatInt(now.Unix(), 10)}}
	for s := range v.Settings {
		if name, ok := strings.CutPrefix(s.Key, fsm.SettingBackend); ok && name != string(server) && !slices.Contains(known, mbox.Server(name)) &&
			v.WritesFor(r.host.ID, mbox.Server(name)) {
			notes = append(notes, fsm.SetSetting{Key: s.Key, IfIndex: s.Index}) // it has not been there for long
		}
	}
	r.host.Go(func(ctx context.Context) {
		ctx, cancel := context.WithTimeout(ctx, recordTimeout)
		defer cancel()
		for _, note := range notes {
			if err := r.host.Propose(ctx, note); err != nil {
				r.host.Log.Info("cannot record the backend's login", "backend", string(server), "err", err)
				return
			}
		}
	})
}
