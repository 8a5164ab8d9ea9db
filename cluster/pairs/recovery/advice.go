package recovery

import (
	"murder/cluster/admin"
	"murder/cluster/pairs/failover/decide"
	"murder/cluster/pairs/pairjob"
	"murder/fsm"
	"murder/internal/mbox"
)

// spoolSteps include another reconstruct, which puts the old UIDVALIDITY back into the mailbox list (Cyrus: reconstruct.c,
// do_reconstruct).
func spoolSteps(p pairjob.Params) []admin.Step {
	return []admin.Step{
		admin.Do("stop Cyrus, mount the spool, start Cyrus, and run " + admin.CyrusCommand("reconstruct") + " again").
			On(string(p.Backend)),
		admin.Run(p.ReturnCommand()),
		admin.Run(p.ReturnCommand() + " --spool-lost").When("if it is lost permanently"),
	}
}

// NextSteps says how to continue with a fenced backend: with the flags of its last job, and any that the job's error asks for.
func NextSteps(v *fsm.View, backend mbox.Server, last *pairjob.Job) []admin.Step {
	p := pairjob.Params{Backend: backend}
	if v.Pair(backend).State == fsm.PairFailingOver {
		return []admin.Step{admin.Do("power it off"), admin.Run(admin.Suggest("backend fail-over", backend, "--is-off")),
			admin.Do("you can instead lift the fence").Run(p.ReturnCommand()).When("if no user has switched")}
	}
	if last == nil || last.Kind != pairjob.KindReturn {
		return []admin.Step{admin.Run(p.ReturnCommand())}
	}

	p = last.Params
	p.Rejoin = p.Rejoin && decide.RejoinObstacle(v, v.Pair(backend).Partner) == nil
	switch r := last.Recovery; {
	case r != nil && r.Emptied:
		return spoolSteps(p)
	case r != nil && r.Lost > 0:
		return []admin.Step{admin.Do("mount or restore the data that the other backend has lost, and repeat the return"),
			admin.Run(p.ReturnCommand() + " --restore-missing").When("if that is impossible")}
	}
	return []admin.Step{admin.Run(p.ReturnCommand())}
}

// StepsIfLost says what to do about a fenced server that has lost its disks, and has no missing mailboxes.
func StepsIfLost(v *fsm.View, server mbox.Server) []admin.Step {
	if successor := v.Pair(server).Replacement(); successor != "" && decide.RejoinObstacle(v, successor) == nil {
		return admin.NewReplicaSteps(server, successor)
	}
	return []admin.Step{admin.Run(admin.Suggest("backend remove", server))}
}
