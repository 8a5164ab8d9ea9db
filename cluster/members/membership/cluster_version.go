package membership

import (
	"context"
	"fmt"
	"strings"
	"time"

	"murder/cluster/admin"
	"murder/cluster/peer/outcome"
	"murder/fsm"
)

// Outlook is how far the cluster version can go.
type Outlook struct {
	Version  uint32     // now
	Possible uint32     // what every registered node can speak, at least version
	newest   uint32     // what any of them can
	behind   []fsm.Node // who cannot speak newest
}

// OutlookOf looks at all registered nodes. Those that cannot be reached count with what they said last:
// they would have to stop when they come back.
func OutlookOf(v *fsm.View) Outlook {
	o := Outlook{Version: v.ClusterVersion(), newest: v.ClusterVersion()}
	lowest := uint32(fsm.MaxVersion)
	v.Nodes(func(rec fsm.Node) bool {
		o.newest = max(o.newest, rec.MaxCluster)
		lowest = min(lowest, rec.MaxCluster)
		return true
	})
	v.Nodes(func(rec fsm.Node) bool {
		if rec.MaxCluster < o.newest {
			o.behind = append(o.behind, rec)
		}
		return true
	})
	o.Possible = max(o.Version, lowest)
	return o
}

// Blockers are the nodes that keep the cluster version where it is.
func (o Outlook) Blockers() []string {
	var ids []string
	if o.Possible < o.newest {
		for _, rec := range o.behind {
			ids = append(ids, rec.ID)
		}
	}
	return ids
}

// Finalize raises the cluster version to what every registered node can speak, or says who is in the way.
func (m *Members) Finalize(ctx context.Context) (admin.FinalizeAnswer, error) {
	o := OutlookOf(m.Copy.View())
	answer := admin.FinalizeAnswer{From: o.Version, Version: o.Possible, BlockedBy: o.Blockers()}
	if o.Possible > o.Version {
		return answer, m.raise(ctx, o)
	}
	if len(answer.BlockedBy) == 0 {
		return answer, nil
	}
	var who []string
	for _, rec := range o.behind {
		text := fmt.Sprintf("%s (version %s, supports up to %d", rec.ID, rec.BinaryVersion, rec.MaxCluster)
		if !m.HeardLately(rec.ID) {
			text += ", unreachable"
		}
		who = append(who, text+")")
	}
	return answer, outcome.Refuse("cluster version %d cannot be raised to %d because of %s: upgrade those nodes, or remove them with murderctl node remove",
		o.Version, o.newest, strings.Join(who, ", "))
}

func (m *Members) raise(ctx context.Context, o Outlook) error {
	if err := m.node.Propose(ctx, fsm.SetClusterVersion{Version: o.Possible}); err != nil {
		return refusal("raising the cluster version", err)
	}
	m.Log.Info("cluster version raised", "from", o.Version, "to", o.Possible)
	return nil
}

// settingRaisable notes since when the cluster version could be raised: "VERSION LEASE-CLOCK UNIX-SECONDS". It
// outlives leaders. What counts is the lease clock, in milliseconds of leadership: no wall clock can hurry what
// cannot be taken back. The last is only shown.
const (
	settingRaisable = "cluster-version-raisable-clock"
	// settingRaisableWall is what leaders noted that counted by their wall clock.
	settingRaisableWall = "cluster-version-raisable"
	// raisableStep is how much of the time that has passed a change of leaders may lose in a cluster that is
	// quiet: the lease clock goes on from the last entry.
	raisableStep = 10 * time.Minute
)

type raisable struct {
	version uint32
	clock   uint64 // ms
	shown   int64  // Unix seconds
}

// raisableSince reads the note; the version is 0 if there is none.
func raisableSince(v *fsm.View) (r raisable) {
	if n, _ := fmt.Sscan(v.Setting(settingRaisable), &r.version, &r.clock, &r.shown); n != 3 {
		return raisable{}
	}
	return r
}

// RaisedAt is when the cluster version will be raised by itself, if that happens so long after it has become possible;
// zero if it is not to be.
func (o Outlook) RaisedAt(v *fsm.View, after time.Duration) time.Time {
	noted := raisableSince(v)
	if o.Possible <= o.Version || noted.version != o.Possible || after < 0 {
		return time.Time{}
	}
	return time.Unix(noted.shown, 0).Add(after)
}

// finalizeWhenDue raises the cluster version once all nodes have been able to speak a newer one for
// Rules.FinalizeAfter, by the lease clock. Until then any of them can go back. Below Rules.LeastVersion no node serves, so
// that one does not wait.
func (m *Members) finalizeWhenDue(ctx context.Context) error {
	v := m.Copy.View()
	o := OutlookOf(v)
	noted, clock := raisableSince(v), m.LeaseClock()
	switch {
	case o.Possible <= o.Version:
		for _, key := range []string{settingRaisable, settingRaisableWall} {
			if v.Setting(key) != "" {
				return m.node.Propose(ctx, fsm.SetSetting{Key: key})
			}
		}
		return nil
	case o.Version < m.rules.LeastVersion:
		if o.Possible < m.rules.LeastVersion || v.Setting(fsm.SettingClusterID) == "" { // cluster init sets the first version
			return nil
		}
		o.Possible = m.rules.LeastVersion
	case m.rules.FinalizeAfter < 0:
		return nil
	case m.rules.FinalizeAfter > 0 && (noted.version != o.Possible || noted.clock > clock):
		now := m.Now()
		m.Log.Info("all nodes support a newer cluster version", "version", o.Possible, "raised", now.Add(m.rules.FinalizeAfter).Format(time.DateTime))
		return m.node.Propose(ctx, fsm.SetSetting{Key: settingRaisable, Value: fmt.Sprint(o.Possible, " ", clock, " ", now.Unix())})
	case clock-noted.clock < uint64(m.rules.FinalizeAfter.Milliseconds()):
		if clock >= v.Clock()+uint64(raisableStep.Milliseconds()) {
			_, err := m.Do(ctx, fsm.Empty{}) // carries the clock
			return err
		}
		return nil
	}
	return m.audit(m.raise(ctx, o), "the cluster version", fmt.Sprintf("was finalized (cluster_version %d)", o.Possible))
}
