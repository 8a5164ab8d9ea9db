package health

import (
	"fmt"
	"slices"
	"time"

	"murder/cluster/admin"
	"murder/internal/backend"
)

// statusOf gives the verdict on one service, and its older state. all are the backend's services.
func statusOf(s backend.State, all []backend.State, fenced bool) admin.BackendStatus {
	b := admin.BackendStatus{Server: string(s.Server), Service: s.Service.String(), Connections: s.Conns, Failures: s.Failures}
	cause := backend.Fault{Reason: s.LastError, At: s.LastAt}

	switch {
	case fenced:
		b.State = admin.BackendFenced
	case s.Absent:
		b.State = admin.BackendAbsent
	case s.Down():
		b.Verdict, b.State = admin.VerdictDown, admin.BackendDown
		b.RetryAt = s.LastAt.Add(probeEvery / 2)
		// What a check found before the whole backend stopped is not the cause.
		if s.Problem.At.After(s.DownSince) || slices.ContainsFunc(all, responds) {
			cause.Hint = s.Problem.Hint
		}
	case s.Problem.Closed:
		b.Verdict, b.State, cause = admin.VerdictDown, admin.BackendDown, s.Problem
	case s.Shut():
		b.Verdict, b.State = admin.VerdictMisconfigured, admin.BackendRefused
		cause = backend.Fault{Reason: s.Refused, At: s.RefusedAt, Hint: s.Problem.Hint}
	case s.Problem.Slow:
		b.Verdict, b.State, cause = admin.VerdictSlow, admin.BackendUnusable, s.Problem
	case s.Problem.Reason != "":
		b.Verdict, b.State, cause = admin.VerdictMisconfigured, admin.BackendMisconfigured, s.Problem
	case s.Faulty() && s.Fault.Slow:
		b.Verdict, b.State, cause = admin.VerdictSlow, admin.BackendUnusable, s.Fault
	case s.Faulty() && s.Fault.Hint != "": // only a failure of TLS names settings
		b.Verdict, b.State, cause = admin.VerdictMisconfigured, admin.BackendUnusable, s.Fault
	case s.Faulty():
		b.Verdict, b.State, cause = admin.VerdictFailing, admin.BackendUnusable, s.Fault
	case s.Delay > 0:
		b.Verdict, b.State = admin.VerdictSlow, admin.BackendUp
		cause = backend.Fault{Reason: fmt.Sprintf("new connections wait %v for its greeting", s.Delay.Round(time.Second)), At: s.HeardAt}
	default:
		b.Verdict, b.State = admin.VerdictUp, admin.BackendUp
	}

	b.LastError, b.LastAt, b.Hint = cause.Reason, cause.At, cause.Hint
	return b
}

func responds(s backend.State) bool { return s.DownSince.IsZero() }
