package syncrep

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"slices"
	"time"

	"murder/cluster/admin"
	"murder/cluster/consensus/commit"
	"murder/cluster/pairs/supervisor"
	"murder/fsm"
	"murder/internal/mbox"
)

const (
	// settingVerdicts has the verdict of each failover, oldest first. One that is not safe stays until it is dismissed.
	settingVerdicts = "failover-verdicts"
	// maxVerdictBytes is below the limit of a setting. It holds at least 50 losses.
	maxVerdictBytes = 60 << 10
)

// takeover is the verdict of one failover.
type takeover struct {
	supervisor.Verdict
	Backend mbox.Server `json:"backend"`
	Seal    int64       `json:"seal"`
	From    time.Time   `json:"from,omitzero"` // see UnprotectedFrom
}

func (t takeover) open() bool { return !t.Safe && !t.Dismissed }

func takeovers(v *fsm.View) (list []takeover) {
	if json.Unmarshal([]byte(v.Setting(settingVerdicts)), &list) != nil {
		return nil
	}
	return list
}

func storedVerdict(v *fsm.View, backend mbox.Server, seal int64) *supervisor.Verdict {
	for _, t := range takeovers(v) {
		if t.Backend == backend && t.Seal == seal {
			return &t.Verdict
		}
	}
	return nil
}

// HasAllChanges reports whether a backend's replica has every acknowledged change, and not only mail. That is final once the
// backend is fenced. presumed is also true if only a silent frontend or witness could know otherwise.
func HasAllChanges(v *fsm.View, backend mbox.Server) (certain, presumed bool) {
	record, _ := v.Protection(backend)
	if v.ClusterVersion() < fsm.Version8 || record.Status != fsm.ProtectionIn {
		return false, false
	}
	if record.Seal == 0 {
		return true, true
	}

	verdict := storedVerdict(v, backend, record.Seal)
	return verdict != nil && verdict.Safe, verdict != nil && (verdict.Safe || verdict.Unknown)
}

// Seal returns the final verdict on a backend that has just been fenced, and stores it. It returns nil if there is no record.
func (s *Service) Seal(ctx context.Context, backend mbox.Server) (*supervisor.Verdict, error) {
	v := s.host.State()
	record, _ := v.Protection(backend)
	stored := storedVerdict(v, backend, record.Seal)
	if record.Seal == 0 || v.Pair(backend).Replaced() || stored != nil && stored.Safe {
		return stored, nil
	}

	verdict, err := s.Judge(ctx, backend)
	if err != nil || verdict == nil {
		return nil, err
	}
	t := takeover{Verdict: *verdict, Backend: backend, Seal: record.Seal, From: timeOf(record.Entered)}
	return verdict, s.changeTakeovers(ctx, func(list []takeover) []takeover {
		return append(without(list, backend, record.Seal), t)
	})
}

// Forget drops the verdict on a fenced backend whose failover is given up.
func (s *Service) Forget(ctx context.Context, backend mbox.Server) error {
	record, _ := s.host.State().Protection(backend)
	return s.changeTakeovers(ctx, func(list []takeover) []takeover { return without(list, backend, record.Seal) })
}

func without(list []takeover, backend mbox.Server, seal int64) []takeover {
	return slices.DeleteFunc(list, func(t takeover) bool { return t.Backend == backend && t.Seal == seal })
}

// Losses returns the verdicts on a backend's failovers that are neither safe nor dismissed.
func Losses(v *fsm.View, backend mbox.Server) (list []supervisor.Verdict) {
	for _, t := range takeovers(v) {
		if t.Backend == backend && t.open() {
			list = append(list, t.Verdict)
		}
	}
	return list
}

// Dismiss ends the problem that a backend's Losses are.
func (s *Service) Dismiss(ctx context.Context, backend mbox.Server) error {
	return s.changeTakeovers(ctx, func(list []takeover) []takeover {
		for i, t := range list {
			list[i].Dismissed = t.Dismissed || t.Backend == backend && !t.Safe
		}
		return list
	})
}

// UnprotectedFrom returns when the pair was last protected before the present or an undismissed loss. Mail with one copy from
// before that time has reached the replica.
func UnprotectedFrom(v *fsm.View, backend mbox.Server) time.Time {
	for _, t := range takeovers(v) {
		if t.Backend == backend && t.open() {
			return t.From
		}
	}
	record, _ := v.Protection(backend)
	return timeOf(record.Entered)
}

func (s *Service) changeTakeovers(ctx context.Context, change func([]takeover) []takeover) error {
	for {
		v := s.host.State()
		set := fsm.SetSetting{Key: settingVerdicts, IfIndex: fsm.IfAbsent}
		for setting := range v.Settings {
			if setting.Key == settingVerdicts {
				set.IfIndex = setting.Index
			}
		}

		var err error
		set.Value, err = encodeTakeovers(v, change(takeovers(v)))
		if err != nil || set.Value == v.Setting(settingVerdicts) {
			return err
		}
		err = s.host.Propose(ctx, set)
		if refused, ok := errors.AsType[*commit.RefusedError](err); !ok || refused.Refusal != fsm.RefusedChanged {
			return err
		}
		if _, err := s.host.Barrier(ctx); err != nil {
			return err
		}
	}
}

// encodeTakeovers drops those that nothing shows any more. If the rest is too long, it drops the oldest, and losses last.
func encodeTakeovers(v *fsm.View, list []takeover) (string, error) {
	list = slices.DeleteFunc(list, func(t takeover) bool {
		record, _ := v.Protection(t.Backend)
		return !t.open() && record.Seal != t.Seal
	})

	for len(list) > 0 {
		data, err := json.Marshal(list)
		if err != nil || len(data) <= maxVerdictBytes {
			return string(data), err
		}
		i := max(0, slices.IndexFunc(list, func(t takeover) bool { return !t.open() }))
		list = slices.Delete(list, i, i+1)
	}
	return "", nil
}

func lossFindings(v *fsm.View) (list []admin.Finding) {
	for _, t := range takeovers(v) {
		if !t.open() || v.Pair(t.Backend).State == fsm.PairFailingOver {
			continue
		}
		at := time.Unix(t.Seal, 0)
		list = append(list, admin.Finding{Level: admin.LevelProblem, Kind: "lost-mail", Subject: string(t.Backend), Since: at,
			Detail: fmt.Sprintf("its failover at %s may have lost acknowledged mail. %s", at.Format(timeLayout), t.Summary()),
			Impact: "A return recovers that mail only if the old server still has its disks.",
			Diagnosis: admin.Diagnose("possible", "The failover of "+string(t.Backend)+" may have lost mail",
				admin.Do("list it").Run(TraceCommand(t.Backend)),
				admin.Run(admin.Suggest("backend replica dismiss", t.Backend, "--yes")).
					When("once it is recovered, or its senders have been told"))})
	}
	return list
}
