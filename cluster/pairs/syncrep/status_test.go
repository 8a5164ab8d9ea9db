package syncrep

import (
	"errors"
	"testing"
	"time"

	"murder/cluster/pairs/supervisor"
	"murder/fsm"
)

// known is what a leader has found about the backend "a".
type known struct {
	notLeading, notStarted    bool
	barrier, delay, noWitness error
	suspended                 bool
	vouched                   bool
	witnessedAgo              time.Duration
	verdict                   *supervisor.Verdict
}

func (k known) status(s *site) (check error, _ *Protection, _ *supervisor.Verdict) {
	f := supervisor.Facts{Backend: "a", OnLeader: !k.notLeading}
	if !k.notLeading && !k.notStarted {
		f.Sync = supervisor.Sync{Tested: true, Barrier: k.barrier, Delay: k.delay, NoWitness: k.noWitness,
			Witnessed: time.Now().Add(-k.witnessedAgo), Verdict: k.verdict}
	}
	if k.vouched {
		f.Sync.Vouched = s.record().Round
	}
	if k.suspended {
		f.Sync.Suspended = suspensionOf("a", []suspension{{"f1", "other", "why"}, {"f1", "a", "it is late"}})
	}

	p, verdict := Describe(s.view(), f)
	return Check(s.view(), f), p, verdict
}

func TestWhatTheLeaderReports(t *testing.T) {
	late, silent := errors.New("late"), errors.New("no witness")
	safe, unsafe := &supervisor.Verdict{Safe: true}, &supervisor.Verdict{Unknown: true}
	const unchecked, uncheckable = "the leader has not checked its record yet", "the leader cannot check its record"

	for name, c := range map[string]struct {
		out     bool
		known   known
		check   string
		want    Protection
		verdict *supervisor.Verdict
	}{
		"protected":     {known: known{vouched: true}, want: Protection{Status: "in"}},
		"barrier fails": {known: known{vouched: true, barrier: late}, check: "late", want: Protection{Status: "in"}},
		"suspended":     {known: known{vouched: true, barrier: late, suspended: true}, check: "f1 reports that it is late", want: Protection{Status: "in"}},
		"no leader": {known: known{notLeading: true}, check: "the leader does not respond, and replication needs one",
			want: Protection{Status: "joining", Cause: unchecked}},
		"new leader":              {known: known{notStarted: true}, check: ErrUntested.Error(), want: Protection{Status: "joining", Cause: unchecked}},
		"witness never responded": {known: known{noWitness: silent}, want: Protection{Status: "joining", Cause: unchecked, Delay: "no witness"}},
		"witness restarts":        {known: known{vouched: true, noWitness: silent, witnessedAgo: time.Second}, want: Protection{Status: "in"}},
		"witness is gone": {known: known{vouched: true, noWitness: silent, witnessedAgo: time.Minute},
			want: Protection{Status: "joining", Cause: uncheckable, Delay: "no witness"}},
		"an old delay":            {known: known{vouched: true, delay: late}, want: Protection{Status: "in"}},
		"out":                     {out: true, known: known{delay: late}, want: Protection{Status: "out", Cause: "doubt", Delay: "late"}},
		"dead and safe":           {known: known{vouched: true, verdict: safe}, want: Protection{Status: "in"}, verdict: safe},
		"out after a safe result": {out: true, known: known{verdict: safe}, want: Protection{Status: "out", Cause: "doubt"}},
		"dead and out":            {out: true, known: known{verdict: unsafe}, want: Protection{Status: "out", Cause: "doubt"}, verdict: unsafe},
	} {
		t.Run(name, func(t *testing.T) {
			s := newSite(t, fsm.Version7, fsm.SyncPrefer)
			s.rejoin()
			if c.out {
				s.apply(fsm.ChangeProtection{Backend: "a", Step: fsm.ProtectionDoubt, Cause: "doubt"})
			}

			check, p, verdict := c.known.status(s)
			if (check == nil) != (c.check == "") || check != nil && check.Error() != c.check {
				t.Errorf("barriers: %v, want %q", check, c.check)
			}
			if *p != c.want || verdict != c.verdict {
				t.Errorf("got %+v and %v, want %+v and %v", *p, verdict, c.want, c.verdict)
			}
		})
	}
}
