package switchover

import (
	"cmp"
	"encoding/json"
	"slices"
	"time"

	"murder/cluster/admin"
	"murder/fsm"
)

// Status is how far a switchover has come.
type Status struct {
	Job     uint32 `json:"job,omitempty"`
	Backend string `json:"backend"` // that was active before
	Replica string `json:"replica"`
	Zone    string `json:"zone,omitempty"` // see Request.Zone
	// Step is comparing, holding or checking, or empty before the first.
	Step      string `json:"step,omitempty"`
	Worker    string `json:"worker,omitempty"` // the coordinator that has the job, or had it last
	Mailboxes int    `json:"mailboxes"`
	Compared  int    `json:"compared"` // in this step
	Finished  bool   `json:"finished"`
	// StartsAt is when its wait for MTA queues ends. It is absent if there is none, or if the leader does not respond.
	StartsAt time.Time `json:"starts_at,omitzero"`
	// Error says why the last attempt failed.
	Error string `json:"error,omitempty"`
	Outcome
}

// Outcome is what a switchover has achieved.
type Outcome struct {
	Switched bool `json:"switched"`
	// PauseSeconds is how long the users were held. It is 0 if the coordinator that held them was lost.
	PauseSeconds float64 `json:"pause_seconds,omitempty"`
	// Merged counts the mailboxes that had changes only on the old server after the switch, and have them on both now.
	Merged int `json:"merged,omitempty"`
	// Warning says what is left to do after the switch.
	Warning string `json:"warning,omitempty"`
}

func (o Outcome) encode() string {
	const maxWarning = 600 // the item's data is limited
	o.Warning = o.Warning[:min(len(o.Warning), maxWarning)]
	for {
		data, _ := json.Marshal(o) // it has no type that can fail
		if len(data) <= fsm.MaxJobText {
			return string(data)
		}
		o.Warning = o.Warning[:len(o.Warning)/2] // escapes have made it longer
	}
}

func outcomeOf(it fsm.JobItem) (o Outcome) {
	if json.Unmarshal([]byte(it.Data), &o) != nil {
		return Outcome{}
	}
	return o
}

// switched reports whether the swap of an unfinished switchover has been committed.
func switched(v *fsm.View, s fsm.Switchover) bool { return v.Active(s.From) == s.To }

func statusOf(v *fsm.View, job uint32) Status {
	it, _ := v.JobItem(fsm.ItemID{Job: job})
	s, _ := it.Switchover()
	j, _ := v.Job(job)
	return Status{Job: job, Backend: string(s.From), Replica: string(s.To), Step: it.Step, Worker: it.Worker, Mailboxes: int(it.Size), Compared: int(it.Progress),
		Finished: it.State > fsm.ItemRunning, Error: it.Error, Outcome: outcomeOf(it), Zone: j.Params}
}

// findings shows unfinished switchovers, which may outlast the command that started them.
func (s *Service) findings() (list []admin.Finding) {
	if _, err := s.host.Leading(); err != nil {
		return nil
	}
	for _, st := range Latest(s.host.State()) {
		if st.Finished {
			continue
		}

		command := "murderctl backend switch-over " + admin.ShellWord(st.Backend)
		step, next := cmp.Or(st.Step, "waiting to start"), []admin.Step{admin.Do("wait"), admin.Run(command + " --cancel").When("to stop it")}
		if settling(s.host.State(), st.Job) {
			step = "waiting for MTA queues to empty"
			next = append(next, admin.Run(command+" --now").When("if all mail arrives through frontends"))
		}
		list = append(list, admin.Finding{Level: admin.LevelNotice, Kind: "replica", Subject: st.Backend,
			Detail:    "its switchover to " + st.Replica + " is " + step,
			Diagnosis: admin.Diagnose("switching", st.Backend+" is switching over", next...)})
	}
	return list
}

// Latest returns the newest switchover of each backend, oldest first.
func Latest(v *fsm.View) []Status {
	list := []Status{}
	for j := range v.Jobs {
		if j.Kind == kind && j.State != fsm.JobDraft && j.State != fsm.JobRemoved {
			s := statusOf(v, j.ID)
			list = append(slices.DeleteFunc(list, func(o Status) bool { return o.Backend == s.Backend }), s)
		}
	}
	return list
}
