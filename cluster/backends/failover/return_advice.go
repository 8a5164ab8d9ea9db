package failover

import (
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

// spoolAdvice includes another reconstruct, which puts the old UIDVALIDITY back into the mailbox list (Cyrus: reconstruct.c,
// do_reconstruct).
func (p params) spoolAdvice() string {
	return "stop Cyrus there, mount the spool, start Cyrus, run reconstruct again, then " + p.returnCommand() + "; if it is lost permanently: " + p.returnCommand() + " --spool-lost"
}

// nextForFenced says how to continue with a fenced backend: with the flags of its last job, and any that the job's error asks for.
func nextForFenced(v *fsm.View, backend mbox.Server, last *Job) string {
	p := params{Backend: backend}
	if v.Pair(backend).State == fsm.PairFailingOver {
		return "power it off, and run murderctl backend fail-over " + admin.ShellWord(string(backend)) + " --is-off; " +
			"if no user has switched, you can instead lift the fence: " + p.returnCommand()
	}
	if last == nil || last.Kind != kindReturn {
		return p.returnCommand()
	}

	p = last.params
	p.Rejoin = p.Rejoin && rejoinObstacle(v, v.Pair(backend).Partner) == nil
	switch r := last.Recovery; {
	case r != nil && r.Emptied:
		return p.spoolAdvice()
	case r != nil && r.Lost > 0:
		return "mount or restore the data that the other backend has lost, and repeat the return; if that is impossible: " + p.returnCommand() + " --restore-missing"
	}
	return p.returnCommand()
}
