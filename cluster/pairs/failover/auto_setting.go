package failover

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"time"

	"murder/cluster/pairs/failover/decide"
	"murder/cluster/pairs/pairjob"
	"murder/cluster/pairs/pairstatus"
	"murder/cluster/pairs/replication"
	"murder/fsm"
	"murder/internal/mbox"
)

// setAuto enables automatic failover, or disables it if the request has no wait.
func (s *Service) setAuto(ctx context.Context, req Request) (Report, error) {
	v, backend, err := s.find(ctx, req.Backend)
	if err != nil {
		return Report{}, err
	}
	backend = v.Active(backend) // the setting is the pair's, and a script does not know the present roles
	replica := v.Pair(backend).Replica()
	facts := decide.AutoFacts{Node: s.host.ID, CanPowerOff: len(s.cfg.FenceExec()) > 0, FenceFlag: req.AutoFence}
	if req.AutoSeconds > 0 && (facts.CanPowerOff || decide.IsRecorded(v, backend)) { // it queries the leader
		facts.Relayed = s.isRelayed(ctx, v, backend, replica)
	}
	if err := decide.CheckAuto(v, backend, req.AutoSeconds, facts); err != nil {
		return Report{}, err
	}

	r, value := Report{Applied: true, Plan: fmt.Sprintf("%s fails over only on your command.", backend)}, []byte(nil)
	if req.AutoSeconds > 0 {
		set := decide.AutoSetting{With: replica, Seconds: req.AutoSeconds, FenceOptional: decide.WantsOptionalFence(v, backend, req.AutoFence)}
		r.Plan = describeAuto(v, backend, set, facts.CanPowerOff, s.host.Now())
		if why := s.whyUnusable(ctx, replica); why != "" {
			r.Plan += "\nWARNING: a failover may be refused: " + why + "."
		}
		if value, err = json.Marshal(set); err != nil {
			return Report{}, err
		}
	}

	err = s.storeAuto(ctx, backend, replica, string(value))
	if err == nil && pairjob.RecordOf(v, backend).Policy.DefaultFailover {
		err = s.updatePair(ctx, v, backend, func(b *fsm.Backend) { b.Policy.DefaultFailover = false })
	}
	if it, open := v.OpenJobItem(pairjob.ItemName(backend)); err == nil && open && it.State == fsm.ItemFailed && !v.Fenced(backend) {
		err = s.cfg.Jobs.Abort(ctx, it.ID.Job) // the operator has dealt with it
	}
	s.host.Log.Warn("automatic failover set", "backend", backend, "wait", time.Duration(req.AutoSeconds)*time.Second, "by", req.By)
	r.Status = pairstatus.Of(s.host.State(), backend, nil)
	return r, err
}

func describeAuto(v *fsm.View, backend mbox.Server, set decide.AutoSetting, canPowerOff bool, now time.Time) string {
	action := "fails over"
	if canPowerOff {
		action = "is powered off and fails over"
	}
	text := fmt.Sprintf("If %s is dead for %v, or opens no mailbox for so long, it %s to %s.",
		backend, time.Duration(set.Seconds)*time.Second, action, set.With)

	recorded := decide.IsRecorded(v, backend)
	if until, why := decide.LastAttempts(v, backend, set.With).Pause(recorded); until.After(now) {
		text += fmt.Sprintf(" That applies from %s, because %s.", until.Format(time.DateTime+" MST"), why)
	}

	switch {
	case !recorded:
	case !set.FenceOptional:
		text += "\nThe pair must be protected, and the fence program must succeed. To survive a dead power switch too, add --fence optional."
	case canPowerOff:
		text += fmt.Sprintf("\nThe pair must be protected. The failover continues if the fence program fails, or takes more than %v.", optionalFenceLimit)
	default:
		text += "\nThe pair must be protected. It needs no fence program."
	}
	return text
}

// storeAuto replaces a pair's decide.AutoSetting, which may be under either name.
func (s *Service) storeAuto(ctx context.Context, backend, replica mbox.Server, value string) error {
	return errors.Join(s.host.Propose(ctx, fsm.SetSetting{Key: decide.SettingAuto + string(backend), Value: value}),
		s.host.Propose(ctx, fsm.SetSetting{Key: decide.SettingAuto + string(replica)}))
}

func (s *Service) isRelayed(ctx context.Context, v *fsm.View, backend, replica mbox.Server) bool {
	lag := s.cfg.Status.LagOf(ctx, backend)
	return replication.Last(v, backend, replica).Relayed || lag != nil && lag.Route == replication.RouteRelay
}
