package pairstatus

import (
	"strings"
	"testing"
	"time"

	"murder/cluster/admin"
	"murder/cluster/pairs/failover/decide"
	"murder/cluster/pairs/pairjob"
	"murder/cluster/pairs/supervisor"
)

func TestOutageOffersFailover(t *testing.T) {
	t.Parallel()
	began := time.Now()
	services := func(imap, lmtp string) []admin.BackendStatus {
		verdict := strings.NewReplacer(admin.BackendRefused, admin.VerdictMisconfigured).Replace
		return []admin.BackendStatus{{Node: "f1", Service: "imap", State: imap, Verdict: verdict(imap), Since: began},
			{Node: "f1", Service: "lmtp", State: lmtp, Verdict: verdict(lmtp), Since: began}}
	}
	states := func(server int, imap, lmtp string) func(*outageFacts) {
		return func(o *outageFacts) { o.backends.Backends[server].Services = services(imap, lmtp) }
	}
	spool := func(extent string) func(*outageFacts) {
		return func(o *outageFacts) {
			imap := &o.backends.Backends[0].Services[0]
			imap.State, imap.Verdict, imap.Spool = admin.BackendUp, admin.VerdictFailing, extent
		}
	}
	const manual = "first power a off, then run on a coordinator: murderctl backend fail-over a --is-off"

	for name, c := range map[string]struct {
		change        func(*outageFacts)
		offer, impact string
	}{
		"dead": {change: func(*outageFacts) {}, offer: "to fail over to r (at most 1s behind), " + manual},
		"fence program": {change: func(o *outageFacts) { o.pairs[0].PowersOff = true },
			offer: "to fail over to r (at most 1s behind), run on a coordinator: murderctl backend fail-over a"},
		"lag unknown":      {change: func(o *outageFacts) { o.pairs[0].Lag = nil }, offer: "to fail over to r (behind by an unknown amount), " + manual},
		"spool lost":       {change: spool(admin.SpoolClosed), offer: "to fail over to r (at most 1s behind), " + manual},
		"one partition":    {change: spool(admin.SpoolPartial)},
		"only LMTP":        {change: states(0, "up", "down")},
		"only IMAP":        {change: states(0, "down", "up")},
		"wrong password":   {change: states(0, "refused", "refused")},
		"leader reaches":   {change: func(o *outageFacts) { o.pairs[0].Lag.Measured = began.Add(time.Minute) }},
		"no replica":       {change: func(o *outageFacts) { o.pairs[0].Replica = "" }},
		"no mailboxes":     {change: func(o *outageFacts) { o.backends.Backends[0].Mailboxes = 0 }},
		"already begun":    {change: func(o *outageFacts) { o.pairs[0].Job = &pairjob.Job{Kind: pairjob.KindFailover} }},
		"replica down":     {change: states(1, "down", "down"), impact: "does not work either"},
		"replica not read": {change: func(o *outageFacts) { o.pairs[0].Lag.ReplicaError = "login failed" }, impact: "does not work either"},
		"no leader":        {change: func(o *outageFacts) { o.hasLeader = false }, impact: "needs a leader"},
		"node cut off":     {change: func(o *outageFacts) { o.backends.Only = "f1" }, impact: "needs a leader"},
		"automatic": {offer: "wait for the automatic failover", impact: "automatically after 20s", change: func(o *outageFacts) {
			o.pairs[0].AutoFence, o.pairs[0].AutoSeconds, o.pairs[0].Acknowledged = decide.FenceOptional, 20, &supervisor.Verdict{Safe: true}
		}},
		"another frontend reaches": {change: func(o *outageFacts) {
			o.backends.Backends[0].Services = append(services("down", "down"), services("up", "up")...)
		}},
	} {
		o := outageFacts{hasLeader: true, pairs: []Status{{Backend: "a", Replica: "r", State: StateActive, Lag: &supervisor.Lag{Seconds: 1, Reached: began, Measured: began}}}}
		o.backends.Backends = []admin.Backend{{Server: "a", Users: 2, Mailboxes: 2, Services: services("down", "down")},
			{Server: "r", ReplicaOf: "a", Services: services("up", "up")}}
		c.change(&o)

		f, offer := o.findings()[0], ""
		if strings.Contains(f.Next, "fail-over") {
			offer = f.Lines()[0]
		}
		if offer != c.offer || !strings.Contains(f.Impact, c.impact) {
			t.Errorf("%s: got %+v", name, f)
		}
		mayBeLost := name == "spool lost" || c.impact == "does not work either"
		if strings.Contains(f.Next, "restore-mail.md#restore-a-backend") != mayBeLost {
			t.Errorf("%s: the advice is %q", name, f.Next)
		}
	}
}

func TestWaitingReturnSaysWhatHappened(t *testing.T) {
	s := Status{Backend: "a", Replica: "r", FencedAt: time.Date(2026, 3, 1, 14, 30, 0, 0, time.UTC),
		Acknowledged: &supervisor.Verdict{Safe: true}, Job: &pairjob.Job{Step: pairjob.StepWaiting}}
	f := s.waitingFinding()
	if f.Impact != "It failed over to r at 2026-03-01 14:30:00 UTC. The replica had all acknowledged mail." ||
		!strings.Contains(f.Lines()[0], "repair and start it") {
		t.Errorf("got %+v", f)
	}

	s.Missing = 1
	if f := s.waitingFinding(); f.Impact != "It failed over to r at 2026-03-01 14:30:00 UTC." {
		t.Errorf("with a missing mailbox: got %+v", f)
	}
}
