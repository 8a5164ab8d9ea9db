package decide

import (
	"errors"
	"fmt"
	"time"

	"murder/fsm"
	"murder/internal/backend"
	"murder/internal/mbox"
)

// LastLook is what the worker of an automatic failover finds just before it powers the backend off.
type LastLook struct {
	Witnesses
	Backend, Replica Liveness
	OpensNothing     bool          // the backend greets, but opens no mailbox
	Age              time.Duration // of the leader's decision
}

// Obstacle returns why the backend must not be powered off now, or nil. With cancel, the failover ends. Otherwise it waits,
// because the backend is fenced, and an earlier worker may have powered it off.
func (l LastLook) Obstacle(v *fsm.View) (cancel bool, why error) {
	backend, replica := l.Backend.Server, l.Replica.Server
	fenced, inUse := v.Fenced(backend), l.objection(IsRecorded(v, backend))
	switch {
	case v.Pair(backend).Replica() != replica || v.Fenced(replica):
		return true, fmt.Errorf("%s is no longer its replica", replica)
	case AutoWait(v, backend, replica) == 0:
		return true, errors.New("automatic failover was turned off")
	case l.Backend.Greets() && !l.OpensNothing:
		return true, fmt.Errorf("the backend responds again, to %s", l.Backend.Node)
	case !fenced && l.Age > DecisionLife:
		return true, errors.New("it could not start within a minute, so the leader decides again")
	case !l.Replica.Greets():
		return !fenced, fmt.Errorf("its replica %s does not respond", replica)
	case !l.OpensNothing && inUse != nil:
		return !fenced, inUse
	}
	return false, nil
}

// Liveness is the strongest sign of life that any node gets from a server.
type Liveness struct {
	Server mbox.Server
	Sign   backend.Sign
	Node   string
}

func (l Liveness) Off() bool    { return l.Sign == backend.NoSign }
func (l Liveness) Greets() bool { return l.Sign == backend.Greets }

func (l Liveness) String() string {
	switch {
	case l.Off():
		return fmt.Sprintf("%s does not respond to any node", l.Server)
	case l.Greets():
		return fmt.Sprintf("%s still responds to %s", l.Server, l.Node)
	}
	return fmt.Sprintf("%s still responds to %s: it accepts connections, but is slow or hung", l.Server, l.Node)
}
