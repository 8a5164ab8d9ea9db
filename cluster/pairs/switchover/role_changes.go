package switchover

import (
	"fmt"
	"time"

	"murder/cluster/admin"
	"murder/fsm"
)

// RoleChanges returns the switchovers that the job table still has.
func (s *Service) RoleChanges() (list []admin.RoleChange) {
	v := s.host.State()
	for j := range v.Jobs {
		it, ok := v.JobItem(fsm.ItemID{Job: j.ID})
		if !ok || j.Kind != kind || j.State == fsm.JobDraft {
			continue
		}

		st := statusOf(v, j.ID)
		change := admin.RoleChange{Job: j.ID, Kind: kind, Backend: st.Backend, Replica: st.Replica, Started: time.Unix(j.Created, 0), By: j.By,
			State: it.State.String(), Step: st.Step, Error: st.Error}
		if st.Switched && st.Finished { // even if it was canceled too late
			change.State, change.Error = fsm.ItemDone.String(), st.Warning
		}
		if st.PauseSeconds > 0 {
			change.Result = fmt.Sprintf("users waited %.2f s", st.PauseSeconds)
		}
		list = append(list, change)
	}
	return list
}
