package failover

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"time"

	"murder/cluster/pairs/replication"
	"murder/fsm"
	"murder/internal/mbox"
)

const (
	// settingAuto and a servername hold an autoSetting.
	settingAuto = "auto-failover/"
	minAutoWait = time.Second
	maxAutoWait = 24 * time.Hour

	// The values of Request.AutoFence and Status.AutoFence.
	fenceRequired = "required"
	fenceOptional = "optional"
)

// autoSetting enables automatic failover for a backend and one replica, whichever of the two is in service.
type autoSetting struct {
	With    mbox.Server `json:"with"`
	Seconds int         `json:"seconds"`
	// FenceOptional lets a protected pair fail over although the backend was not powered off.
	FenceOptional bool `json:"fence_optional,omitempty"`
}

// autoOf returns the zero value for a pair without automatic failover.
func autoOf(v *fsm.View, backend, replica mbox.Server) autoSetting {
	for _, pair := range [][2]mbox.Server{{backend, replica}, {replica, backend}} {
		var set autoSetting
		if json.Unmarshal([]byte(v.Setting(settingAuto+string(pair[0]))), &set) == nil && set.With == pair[1] {
			return set
		}
	}
	return autoSetting{}
}

// autoWait returns for how long a backend must be dead before it fails over automatically, or 0.
func autoWait(v *fsm.View, backend, replica mbox.Server) time.Duration {
	return time.Duration(autoOf(v, backend, replica).Seconds) * time.Second
}

// autoFence says whether a backend's automatic failover depends on the fence program. It is empty if there is no such failover.
func autoFence(v *fsm.View, backend, replica mbox.Server) string {
	switch set := autoOf(v, backend, replica); {
	case set.Seconds == 0:
		return ""
	case set.FenceOptional && isRecorded(v, backend):
		return fenceOptional
	}
	return fenceRequired
}

// isRecorded reports whether the cluster records if a backend's replica has all acknowledged mail.
func isRecorded(v *fsm.View, backend mbox.Server) bool {
	_, known := v.Protection(backend)
	return known
}

// wantsOptionalFence applies the default of Request.AutoFence: a pair keeps its setting.
func wantsOptionalFence(v *fsm.View, backend mbox.Server, requested string) bool {
	if requested != "" {
		return requested == fenceOptional
	}
	if old := autoOf(v, backend, v.Pair(backend).Replica()); old.Seconds > 0 {
		return old.FenceOptional
	}
	return isRecorded(v, backend)
}

// setAuto enables automatic failover, or disables it if the request has no wait.
func (s *Service) setAuto(ctx context.Context, req Request) (Report, error) {
	v, b, err := s.find(ctx, req.Backend)
	if err != nil {
		return Report{}, err
	}
	b = recordOf(v, v.Active(b.Name)) // the setting is the pair's, and a script does not know the present roles
	replica := v.Pair(b.Name).Replica()
	facts := autoFacts{node: s.host.ID, canPowerOff: len(s.cfg.FenceExec()) > 0, fence: req.AutoFence}
	if req.AutoSeconds > 0 && (facts.canPowerOff || isRecorded(v, b.Name)) { // it queries the leader
		facts.relayed = s.isRelayed(ctx, v, b.Name, replica)
	}
	if err := checkAuto(v, b.Name, req.AutoSeconds, facts); err != nil {
		return Report{}, err
	}

	r, value := Report{Applied: true, Plan: fmt.Sprintf("%s fails over only on your command.", b.Name)}, []byte(nil)
	if req.AutoSeconds > 0 {
		set := autoSetting{With: replica, Seconds: req.AutoSeconds, FenceOptional: wantsOptionalFence(v, b.Name, req.AutoFence)}
		r.Plan = describeAuto(v, b.Name, set, facts.canPowerOff, s.host.Now())
		if why := s.whyUnusable(ctx, replica); why != "" {
			r.Plan += "\nWARNING: a failover may be refused: " + why + "."
		}
		if value, err = json.Marshal(set); err != nil {
			return Report{}, err
		}
	}

	err = s.storeAuto(ctx, b.Name, replica, string(value))
	if it, open := v.OpenJobItem(itemName(b.Name)); err == nil && open && it.State == fsm.ItemFailed && !v.Fenced(b.Name) {
		err = s.cfg.Jobs.Abort(ctx, it.ID.Job) // the operator has dealt with it
	}
	s.host.Log.Warn("automatic failover set", "backend", b.Name, "wait", time.Duration(req.AutoSeconds)*time.Second, "by", req.By)
	r.Status = statusOf(s.host.State(), b.Name, nil)
	return r, err
}

func describeAuto(v *fsm.View, backend mbox.Server, set autoSetting, canPowerOff bool, now time.Time) string {
	action := "fails over"
	if canPowerOff {
		action = "is powered off and fails over"
	}
	text := fmt.Sprintf("If %s is dead for %v, or opens no mailbox for so long, it %s to %s.",
		backend, time.Duration(set.Seconds)*time.Second, action, set.With)

	recorded := isRecorded(v, backend)
	if until, why := lastAttempts(v, backend, set.With).pause(recorded); until.After(now) {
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

// storeAuto replaces a pair's autoSetting, which may be under either name.
func (s *Service) storeAuto(ctx context.Context, backend, replica mbox.Server, value string) error {
	return errors.Join(s.host.Propose(ctx, fsm.SetSetting{Key: settingAuto + string(backend), Value: value}),
		s.host.Propose(ctx, fsm.SetSetting{Key: settingAuto + string(replica)}))
}

func (s *Service) isRelayed(ctx context.Context, v *fsm.View, backend, replica mbox.Server) bool {
	lag := s.lagOf(ctx, backend)
	return replication.Last(v, backend, replica).Relayed || lag != nil && lag.Route == replication.RouteRelay
}
