package operator

import (
	"time"

	"murder/cluster/admin"
)

// clockAlarm is how far a clock may be from the others'. What members agree on needs no clock; certificates, tokens and
// times that people read do.
const clockAlarm = 5 * time.Second

const setClock = "enable chrony or systemd-timesyncd, and check the result"

// clocks finds those that differ from a majority's.
func (f *finder) clocks(nodes []admin.NodeStatus) {
	var wrong []admin.NodeStatus
	var first, last time.Duration // of all
	agree := 0
	for _, m := range nodes {
		ahead := clockOf(m)
		first, last = min(first, ahead), max(last, ahead)
		switch {
		case m.Clock.IsZero():
		case ahead.Abs() <= clockAlarm:
			agree++
		default:
			wrong = append(wrong, m)
		}
	}
	if len(wrong) > 0 && agree <= len(wrong) {
		f.problem("clock", "",
			admin.Diagnose("differ", "The nodes' clocks differ",
				admin.Run("timedatectl status").On("each node")),
			"the nodes' clocks differ by up to %v, and there is no majority to determine which is correct", last-first)
		return
	}
	for _, m := range wrong {
		way, by := "ahead of", clockOf(m)
		if by < 0 {
			way, by = "behind", -by
		}
		f.problem("clock", m.ID,
			admin.Diagnose("wrong", "The clock of "+m.ID+" is wrong",
				admin.Do(setClock).On(m.ID).Run("timedatectl status")),
			"its clock is %v %s those of the other nodes: certificates and tokens may be refused, and times in the history are wrong", by, way)
	}
}

func clockOf(m admin.NodeStatus) time.Duration {
	return (time.Duration(m.ClockAheadMS) * time.Millisecond).Round(time.Second)
}
