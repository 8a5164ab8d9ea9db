package syncrep

import (
	"errors"
	"time"

	"murder/cluster/pairs/supervisor"
	"murder/fsm"
)

// witnessGrace lets an agent restart without a change of the status.
const witnessGrace = 10 * time.Second

// ErrUntested is the result of Check before the leader's first barrier has ended.
var ErrUntested = errors.New("it has not been tested yet")

// Protection is a pair's recorded status.
type Protection struct {
	Status string    `json:"status"`          // in, joining or out
	Since  time.Time `json:"since,omitzero"`  // when it stopped being in, if that is known
	Cause  string    `json:"cause,omitempty"` // why it did
	// Delay says what keeps it from being in again.
	Delay string `json:"delay,omitempty"`
}

// Check returns nil if barriers pass for a backend, and no frontend has suspended it. Only the leader knows that.
func Check(v *fsm.View, f supervisor.Facts) error {
	switch err := roleObstacle(v, f.Backend); {
	case err != nil:
		return err
	case !f.OnLeader:
		return errors.New("the leader does not respond, and replication needs one")
	case f.Sync.Suspended != nil:
		return f.Sync.Suspended
	case !f.Sync.Tested:
		return ErrUntested
	}
	return f.Sync.Barrier
}

// Describe returns a backend's status, and the verdict if it does not respond or has failed over. Either can be nil. Only the
// leader knows everything.
func Describe(v *fsm.View, f supervisor.Facts) (*Protection, *supervisor.Verdict) {
	record, known := v.Protection(f.Backend)
	if v.Pair(f.Backend).Replaced() {
		return nil, storedVerdict(v, f.Backend, record.Seal)
	}
	if !known {
		return nil, nil
	}

	p := &Protection{Status: [...]string{"out", "joining", "in"}[record.Status], Since: timeOf(record.Since), Cause: record.Cause}
	found, in := f.Sync, record.Status == fsm.ProtectionIn
	switch {
	case !in && found.Delay != nil:
		p.Delay = found.Delay.Error()
	case in && found.Vouched != record.Round: // the witness may know better
		p.Status, p.Cause = "joining", "the leader has not checked its record yet"
		if found.NoWitness != nil {
			p.Delay = found.NoWitness.Error()
		}
	case in && found.NoWitness != nil && time.Since(found.Witnessed) > witnessGrace:
		p.Status, p.Cause, p.Delay = "joining", "the leader cannot check its record", found.NoWitness.Error()
	}

	if found.Verdict != nil && found.Verdict.Safe && p.Status != "in" {
		return p, nil
	}
	return p, found.Verdict
}
