package health

import (
	"fmt"
	"slices"
	"time"

	"murder/cluster/admin"
	"murder/fsm"
	"murder/internal/backend"
	"murder/internal/backendcheck"
	"murder/internal/mbox"
)

// spoolFault is why a backend cannot store or open mail. It is zero if nothing is known against its spool.
type spoolFault struct {
	backend.Fault
	extent  string // see admin.BackendStatus.Spool
	reading bool   // is affected too
}

// judgeSpool goes by the test. Only if none can run does it go by the errors, which must then concern several users.
func judgeSpool(now time.Time, k spoolKnowledge, errs backend.SpoolErrors) (f spoolFault) {
	switch {
	case k.failing(now):
		f.Reason, f.Hint = k.spool.Explain(errs.Reply)
		f.Hint = "on that host, " + f.Hint
		f.At, f.reading = k.received, len(k.spool.Unopenable()) > 0
		f.extent = admin.SpoolPartial
		if k.spool.OpensNothing() {
			f.extent = admin.SpoolClosed
		} else if len(k.spool.Faulty()) == len(k.spool) {
			f.extent = admin.SpoolFull
		}
	case k.untested && errs.SeveralUsers:
		f.Reason = fmt.Sprintf("it has had storage errors for several users, and has stored no mail since (Cyrus: %q)", errs.Reply)
		f.Hint = "on that host, check that each partition is mounted read-write and has free space, and see Cyrus's log"
		f.At, f.extent = errs.At, admin.SpoolPartial
	}
	return f
}

// apply gives a service that otherwise works the verdict "failing". all are the backend's services.
func (f spoolFault) apply(s admin.BackendStatus, all []backend.State) admin.BackendStatus {
	delivers := slices.ContainsFunc(all, func(o backend.State) bool { return o.Service == backend.LMTP })
	affected := s.Service == backend.LMTP.String() || s.Service == backend.IMAP.String() && (f.reading || !delivers)
	works := s.Verdict == admin.VerdictUp || s.Verdict == admin.VerdictSlow
	if f.extent == "" || !affected || !works {
		return s
	}

	s.Verdict, s.Spool = admin.VerdictFailing, f.extent
	s.LastError, s.LastAt, s.Hint = f.Reason, f.At, f.Hint
	return s
}

// DescribeSpool says what is wrong with a failing spool, and what to do. reply is as for backendcheck.Spool.Explain.
func DescribeSpool(v *fsm.View, server mbox.Server, spool backendcheck.Spool, reply string) string {
	reason, advice := spool.Explain(reply)
	text := reason + ": on that host, " + advice
	if spool.OpensNothing() && v.Pair(server).State == fsm.PairActive {
		text += "; if that cannot be done soon, stop Cyrus there and run murderctl backend fail-over " + admin.ShellWord(server)
	}
	return text
}
