package replication

import (
	"context"
	"crypto/sha256"
	"encoding/json"
	"fmt"
	"time"

	"murder/cluster/pairs/supervisor"
	"murder/cluster/service"
	"murder/fsm"
	"murder/internal/mbox"
)

// settingPoints holds the points of all replicas, so that one write stores them all.
const settingPoints = "replica-points"

// Point is how far a replica is known to have come.
type Point struct {
	// The replica has all that the backend had at Time, and its changes to the map up to Index.
	Index uint64
	Time  time.Time
	// Seen is when the backend last responded. If it has died since, Seen minus Time is at least its replica's lag then.
	Seen time.Time
	// Closed is since when the backend had opened no mailbox at Seen, or zero.
	Closed time.Time
	// Users and Messages are what the replica was known to lack at Seen.
	Users, Messages int
	// Relayed is true if the last markers came through the relay. Otherwise a fence does not stop the replication.
	Relayed bool
	// Diverged is true from when a comparison contradicts the markers until a full one agrees with them. Time is then no bound.
	Diverged bool
	// Interrupted is true from when the backend stops responding until a full comparison shows that it was not restored meanwhile.
	Interrupted bool
	// Settled is a time before which all mail is on the disks of both servers. Unchecked is true from when one of them may have
	// restarted until the later mail has been read.
	Settled   time.Time
	Unchecked bool
	// RolledBack is true if Verified has moved Index and Time back. It is not stored.
	RolledBack bool
}

// Lag returns the measurement that the point records, or nil if it has none.
func (p Point) Lag() *supervisor.Lag {
	if p.Seen.IsZero() {
		return nil
	}

	l := &supervisor.Lag{Measured: p.Seen, Users: p.Users, Messages: p.Messages}
	if !p.Time.IsZero() && !p.Diverged {
		l.Reached, l.Seconds = p.Time, secondsBetween(p.Time, p.Seen)
	}
	return l
}

// stored is a Point in few bytes: a setting must hold those of 512 pairs. Times are Unix milliseconds, 0 for none.
// The seventh number is 0 before cluster version 6, and the eighth before 8. A release ignores and omits those that it does not know.
type stored [8]int64

// The bits of the sixth number.
const (
	flagRelayed = 1 << iota
	flagDiverged
	flagInterrupted // from cluster version 7 on
	flagUnchecked   // from 8 on
)

func (p Point) flags() (flags int64) {
	if p.Relayed {
		flags |= flagRelayed
	}
	if p.Diverged {
		flags |= flagDiverged
	}
	if p.Interrupted {
		flags |= flagInterrupted
	}
	if p.Unchecked {
		flags |= flagUnchecked
	}
	return flags
}

func key(backend, replica mbox.Server) string {
	return fmt.Sprintf("%.8x", sha256.Sum256([]byte(backend+" "+replica)))
}

func load(v *fsm.View) (points map[string]stored) {
	if json.Unmarshal([]byte(v.Setting(settingPoints)), &points) != nil {
		return nil
	}
	return points
}

// Last returns what is stored about a pair. Time is zero if no point is known. The leader stores it every ten seconds, and at
// once when either server stops responding. It outlasts a failover.
func Last(v *fsm.View, backend, replica mbox.Server) (p Point) {
	s := load(v)[key(backend, replica)]
	if s[1] != 0 && uint64(s[0]) <= v.Index() { // a later index is from before a restore
		p.Index, p.Time = uint64(s[0]), time.UnixMilli(s[1])
	}
	if s[2] != 0 {
		p.Seen = time.UnixMilli(s[2])
	}
	if s[6] != 0 {
		p.Closed = time.UnixMilli(s[6])
	}
	p.Users, p.Messages, p.Relayed, p.Diverged = int(s[3]), int(s[4]), s[5]&flagRelayed != 0, s[5]&flagDiverged != 0
	if s[7] != 0 {
		p.Settled = time.UnixMilli(s[7])
	}
	p.Interrupted, p.Unchecked = s[5]&flagInterrupted != 0, s[5]&flagUnchecked != 0
	return p
}

// Store updates the points that latest returns, and drops those of pairs that have ended. It writes only if something has changed.
func Store(ctx context.Context, h *service.Host, latest func(backend, replica mbox.Server) (Point, bool)) error {
	v := h.State()
	millis := func(t time.Time) int64 { return max(t.UnixMilli(), 0) }
	old, points := load(v), map[string]stored{}
	for b := range v.RegisteredBackends {
		pair := v.Pair(b.Name)
		backend, replica := pair.Primary(), b.Name
		if pair.Fenced() {
			backend, replica = b.Name, pair.Partner
		}
		k := key(backend, replica)
		if p, ok := latest(backend, replica); ok {
			if v.ClusterVersion() < fsm.Version8 {
				p.Settled, p.Unchecked = time.Time{}, false
			}
			points[k] = stored{int64(p.Index), millis(p.Time), millis(p.Seen), int64(p.Users), int64(p.Messages), p.flags(), millis(p.Closed), millis(p.Settled)}
		} else if s, ok := old[k]; ok {
			points[k] = s
		}
	}
	set := fsm.SetSetting{Key: settingPoints, IfIndex: fsm.IfAbsent}
	if len(points) > 0 {
		data, err := json.Marshal(points)
		if err != nil {
			return err
		}
		set.Value = string(data)
	}
	if set.Value == v.Setting(settingPoints) {
		return nil
	}
	for s := range v.Settings {
		if s.Key == settingPoints {
			set.IfIndex = s.Index // a deposed leader must not overwrite its successor's
		}
	}
	return h.Propose(ctx, set)
}

// secondsBetween rounds up, because a lag is an upper bound.
func secondsBetween(from, to time.Time) int {
	return int((max(to.Sub(from), 0) + time.Second - 1) / time.Second)
}
