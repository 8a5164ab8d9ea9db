package failover

import (
	"encoding/json"
	"fmt"
	"time"

	"murder/cluster/admin"
	"murder/cluster/pairs/pairjob"
	"murder/fsm"
)

// RoleChanges returns the failovers and returns that the job table still has.
func (s *Service) RoleChanges() (list []admin.RoleChange) {
	v := s.host.State()
	for j, p := range pairjob.All(v) {
		it, ok := v.JobItem(fsm.ItemID{Job: j.ID})
		if !ok {
			continue
		}

		change := admin.RoleChange{Job: j.ID, Kind: j.Kind, Backend: string(p.Backend), Started: time.Unix(j.Created, 0), By: j.By,
			State: it.State.String(), Step: it.Step}
		if it.State != fsm.ItemDone {
			change.Error = it.Error
		}
		if j.Kind == pairjob.KindFailover {
			change.Replica = string(p.Replica)
		} else {
			change.Result = describeRecovered(it)
		}
		list = append(list, change)
	}
	return list
}

func describeRecovered(it fsm.JobItem) string {
	var c pairjob.Checkpoint
	err := json.Unmarshal([]byte(it.Data), &c)
	if err != nil || c.Users == 0 {
		return ""
	}

	text := fmt.Sprintf("%s and %s recovered", admin.Count(c.Messages, "message"), admin.Count(c.Mailboxes, "mailbox"))
	if c.Left > 0 {
		text += "; data of " + admin.Count(c.Left, "user") + " was left there"
	}
	return text
}
