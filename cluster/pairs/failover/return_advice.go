package failover

import (
	"cmp"
	"time"

	"murder/cluster/admin"
	"murder/fsm"
	"murder/internal/mbox"
)

// returnCommand repeats a return. It omits --restore-missing, which needs a new decision each time.
func (p params) returnCommand() string {
	command := "murderctl backend return " + admin.ShellWord(string(p.Backend))
	if p.Rejoin {
		command += " --rejoin"
	}
	if p.Discard {
		command += " --discard"
	}
	if p.SpoolLost {
		command += " --spool-lost"
	}
	return command
}

// spoolSteps include another reconstruct, which puts the old UIDVALIDITY back into the mailbox list (Cyrus: reconstruct.c,
// do_reconstruct).
func (p params) spoolSteps() []admin.Step {
	return []admin.Step{
		admin.Do("stop Cyrus, mount the spool, start Cyrus, and run " + admin.CyrusCommand("reconstruct") + " again").
			On(string(p.Backend)),
		admin.Run(p.returnCommand()),
		admin.Run(p.returnCommand() + " --spool-lost").When("if it is lost permanently"),
	}
}

func (p params) spoolAdvice() string { return admin.Sentence(p.spoolSteps()) }

// nextForFenced says how to continue with a fenced backend: with the flags of its last job, and any that the job's error asks for.
func nextForFenced(v *fsm.View, backend mbox.Server, last *Job) []admin.Step {
	p := params{Backend: backend}
	if v.Pair(backend).State == fsm.PairFailingOver {
		return []admin.Step{admin.Do("power it off"), admin.Run(admin.Suggest("backend fail-over", backend, "--is-off")),
			admin.Do("you can instead lift the fence").Run(p.returnCommand()).When("if no user has switched")}
	}
	if last == nil || last.Kind != kindReturn {
		return []admin.Step{admin.Run(p.returnCommand())}
	}

	p = last.params
	p.Rejoin = p.Rejoin && rejoinObstacle(v, v.Pair(backend).Partner) == nil
	switch r := last.Recovery; {
	case r != nil && r.Emptied:
		return p.spoolSteps()
	case r != nil && r.Lost > 0:
		return []admin.Step{admin.Do("mount or restore the data that the other backend has lost, and repeat the return"),
			admin.Run(p.returnCommand() + " --restore-missing").When("if that is impossible")}
	}
	return []admin.Step{admin.Run(p.returnCommand())}
}

// waitingFinding describes a return that has not begun. After an automatic failover, it is the first thing that an operator reads.
func (s Status) waitingFinding() admin.Finding {
	impact := "It failed over to " + s.Replica + " at " + s.FencedAt.Format(time.DateTime+" MST") + "."
	if s.Acknowledged != nil && s.Acknowledged.Safe && s.Missing == 0 { // lost mail has its own finding
		impact += " " + s.Acknowledged.Summary() + "."
	}

	return admin.Finding{Level: admin.LevelProblem, Kind: "fence", Subject: s.Backend, Impact: impact,
		Detail: "its return is unfinished: " + cmp.Or(s.Job.Error, s.Job.Step),
		Diagnosis: admin.Diagnose("waiting", s.Backend+" has failed over, and has not returned",
			admin.Do("repair and start it, and the return continues automatically").
				When("if it is down, and has replicated through the relay as backend join sets it up"),
			admin.See("docs/runbooks/failover.md#when-the-server-is-back").When("otherwise"))}
}
