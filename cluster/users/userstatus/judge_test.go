package userstatus

import (
	"reflect"
	"strings"
	"testing"

	"murder/cluster/admin"
	"murder/fsm"
	"murder/internal/locate"
)

// healthy is a user for whom everything works.
func healthy() *facts {
	serves := func() map[string]string { return map[string]string{"login": "", "mail": "", "filters": ""} }
	return &facts{
		status:   &admin.UserStatus{User: "jane", Inbox: "user.jane", Backend: "be1"},
		external: "user/jane", majority: true, inbox: locate.Found,
		reports: []report{{Node: "f1", Problems: serves()}, {Node: "f2", Problems: serves()}},
		probes:  map[string]probeResult{"mail": {Code: 250}},
	}
}

// test/cyrus has the cases that a real backend can show.
func TestVerdicts(t *testing.T) {
	move := &fsm.Move{ID: fsm.ItemID{Job: 7}, From: "be1", To: "be2"}
	for _, c := range []struct {
		name   string
		change func(*facts)
		want   string // the verdicts
		text   string // in the summary, a reason or a command
	}{
		{"healthy", func(*facts) {}, "yes,yes,yes,yes", "jane can log in, receive mail, filter mail and change folders."},
		{"locked", func(f *facts) { f.lock = &fsm.UserLock{User: "jane"} }, "no,yes,no,no", "No Sieve script is active."},
		{"locked, script unread", func(f *facts) { f.lock, f.scriptProblem = &fsm.UserLock{}, "timeout" }, "no,yes,no,no", "they still run"},
		{"locked, with a script", func(f *facts) { f.lock, f.status.Script = &fsm.UserLock{}, &admin.SieveScript{} }, "no,yes,no,no", "script still runs"},
		{"one frontend is cut off", func(f *facts) { f.reports[0].Problems["mail"] = "timeout" }, "yes,yes,yes,yes", "1 of 2 frontends: f1"},
		{"the second frontend lacks the account", func(f *facts) {
			f.probes["login"], f.accounts = probeResult{}, map[string]probeResult{"f2": {Account: accountUnknown}}
		}, "no,yes,no,no", "is missing on f2. It exists on f1."},
		{"the first frontend lacks the account", func(f *facts) {
			f.probes["login"], f.accounts = probeResult{Account: accountUnknown}, map[string]probeResult{"f2": {}}
		}, "no,yes,no,no", "is missing on f1. It exists on f2."},
		{"an unknown user and a silent frontend", func(f *facts) {
			f.probes["login"], f.accounts = probeResult{Account: accountUnknown}, map[string]probeResult{"f2": {Untested: "timeout"}}
		}, "no,yes,no,no", "no authentication source knows this user"},
		{"source down", func(f *facts) { f.probes["login"] = probeResult{Account: accountUnavailable} },
			"not yet,yes,not yet,not yet", "jane cannot log in right now: the authentication source is unavailable."},
		{"saslauthd", func(f *facts) { f.probes["login"] = probeResult{Account: accountNeedsPassword} }, "unknown,yes,yes,yes", "user test jane --password"},
		{"saslauthd after a login", func(f *facts) {
			f.probes["login"], f.status.Logins = probeResult{Account: accountNeedsPassword}, []admin.Login{{OK: true}}
		}, "yes,yes,yes,yes", ""},
		{"wrong passwords", func(f *facts) {
			f.status.Logins = []admin.Login{{Reason: "wrong password"}, {Reason: "wrong password"}, {OK: true}, {}}
		}, "yes,yes,yes,yes", "The last 2 logins failed"},
		{"autocreate", func(f *facts) {
			f.inbox, f.probes = locate.NotFound, map[string]probeResult{"login": {Autocreate: true}, "mail": {Code: 550}}
		}, "yes,no,not yet,not yet", "first login creates"},
		{"absent without a majority", func(f *facts) {
			f.inbox, f.majority, f.probes["mail"] = locate.NotFound, false, probeResult{Code: 550}
		}, "not yet,not yet,not yet,not yet", "no majority"},
		{"absent from an incomplete map", func(f *facts) {
			f.inbox, f.unconfirmed, f.probes = locate.NotFound, true, map[string]probeResult{"login": {Autocreate: true}, "mail": {Code: 451}}
		}, "not yet,not yet,not yet,not yet", "have not confirmed that yet.\nmurderctl doctor"},
		{"deleted, with autocreate", func(f *facts) {
			f.inbox, f.removal, f.probes["login"] = locate.NotFound, &removal{kept: true}, probeResult{Autocreate: true}
		}, "no,no,no,no", "creates an empty inbox.\nmurderctl mailbox undelete user.jane"},
		{"deleted with the account", func(f *facts) {
			f.inbox, f.removal = locate.NotFound, &removal{kept: true}
			f.probes = map[string]probeResult{"login": {Account: accountUnknown}, "mail": {Code: 550}}
		}, "no,no,no,no", "murderctl mailbox undelete user.jane"},
		{"too slow for the lookup only", func(f *facts) {
			f.slow, f.probes["mail"] = true, probeResult{Untested: "unconfirmed", Unconfirmed: true}
		}, "yes,unknown,yes,yes", "be1 did not respond in time.\nmurderctl backend check be1"},
		{"script unread", func(f *facts) { f.scriptProblem = "timeout" }, "yes,yes,yes,yes", "The Sieve script was not checked: timeout."},
		{"being copied", func(f *facts) { f.move = move }, "yes,yes,yes,yes", "A move from be1 to be2 is not finished"},
		{"held by a move", func(f *facts) { f.inbox, f.move, f.status.Backend = locate.Moving, move, "" },
			"not yet,not yet,not yet,not yet", "being moved from be1 to be2.\nmurderctl move status 7"},
		{"being created", func(f *facts) { f.inbox = locate.Creating }, "not yet,not yet,not yet,not yet", "being created"},
		{"quota bounces", func(f *facts) {
			f.probes["mail"] = probeResult{Code: 552, Reply: "552 5.2.2 Over quota"}
			f.probes["login"] = probeResult{Quota: append(parseQuota("* QUOTA INBOX (STORAGE 100 100 MESSAGE 3 50)"), parseQuota("* QUOTAROOT INBOX INBOX")...)}
		}, "yes,no,yes,yes", "murderctl mailbox quota user.jane 1M"},
		{"too many messages", func(f *facts) {
			f.probes["mail"] = probeResult{Code: 452, Reply: "452 4.2.2 Over quota"}
			f.probes["login"] = probeResult{Quota: parseQuota("* QUOTA INBOX (STORAGE 10 100 MESSAGE 50 50)")}
		}, "yes,not yet,yes,yes", "setquota user/jane STORAGE 100 MESSAGE 61"},
		{"no ManageSieve", func(f *facts) { f.reports = f.reports[:1]; delete(f.reports[0].Problems, "filters") },
			"yes,yes,unknown,yes", "jane can log in, receive mail and change folders."},
		{"backend down", func(f *facts) {
			f.probes["mail"] = probeResult{Down: "failed recently, not tried (cannot connect: dial tcp 192.0.2.1:24: connect: connection refused)"}
		}, "yes,not yet,yes,yes", "LMTP: 192.0.2.1:24: connection refused. Mail waits"},
		{"ManageSieve is down", func(f *facts) { f.probes["filters"] = probeResult{Down: "refused"} }, "yes,yes,not yet,yes", "jane cannot filter mail right now"},
		{"the backend has no ManageSieve", func(f *facts) { f.probes["filters"] = probeResult{Down: "refused", Absent: true} },
			"yes,yes,unknown,yes", "jane can log in, receive mail and change folders."},
		{"no frontend responds", func(f *facts) { f.reports, f.status.Missing = nil, map[string]string{"f1": "refused"} },
			"unknown,unknown,unknown,unknown", "Could not test whether jane can log in"},
	} {
		f := healthy()
		c.change(f)
		f.judge()
		var verdicts []string
		text := f.status.Summary
		for _, check := range f.status.Checks {
			verdicts, text = append(verdicts, check.Verdict), text+"\n"+check.Reason+"\n"+check.Command
		}
		if got := strings.Join(verdicts, ","); got != c.want || !strings.Contains(text, c.text) {
			t.Errorf("%s: got %s, want %s and %q in\n%s", c.name, got, c.want, c.text, text)
		}
	}
}

func TestParseQuota(t *testing.T) {
	for line, want := range map[string][]admin.UserQuota{
		`* QUOTA "a (b)" (storage 1 2)`: {{Root: "a (b)", Resource: "STORAGE", Used: 1, Limit: 2}},
		`* QUOTA INBOX ()`:              nil,
		`* QUOTA INBOX (STORAGE x 2)`:   nil,
		`* QUOTA "open`:                 nil,
		``:                              nil,
	} {
		if got := parseQuota(line); !reflect.DeepEqual(got, want) {
			t.Errorf("%q: got %v", line, got)
		}
	}
}
