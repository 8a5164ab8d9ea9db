package console

import (
	"encoding/json"
	"strings"
	"testing"

	"murder/cluster/admin"
	"murder/cluster/pairs/pairstatus"
	"murder/cluster/pairs/supervisor"
)

func TestSlowSieveLeavesBackendsUp(t *testing.T) {
	t.Parallel()
	s := newSite(t, false)
	for _, name := range []string{"b1", "b2", "b3"} {
		s.backends = append(s.backends, backend(name, 5, "f1 sieve up", "f1 imap up", "f1 lmtp up"))
	}
	s.backends[0].Services[0].Verdict, s.backends[0].Services[0].Since = admin.VerdictSlow, s.now
	s.backends[1].Services[0].State, s.backends[1].Services[0].Verdict = admin.BackendDown, admin.VerdictDown
	s.backends[2].Services[0].State, s.backends[2].Services[0].Verdict = admin.BackendRefused, admin.VerdictMisconfigured
	s.findings = admin.BackendList{Backends: s.backends}.Findings()

	wantAll(t, s.text("/backends"), "All 3 backends are up.", "b1 is slow for ManageSieve", "b2 is down for ManageSieve")
	wantAll(t, s.text("/"), "up ManageSieve is slow", "up ManageSieve is down", "up ManageSieve is misconfigured")
}

func TestReplicaOutageIsReportedOnce(t *testing.T) {
	t.Parallel()
	for failure, want := range map[string][]string{
		"f1 imap down":  {"<title>(1) ", "<h1>r is down. b1 has no working replica"},
		"f1 sieve down": {"<title>(2) ", "cannot be read", "The users of b1 would notice that after a failover."},
	} {
		s := newSite(t, false)
		s.backends = []admin.Backend{backend("b1", 5, "f1 imap up"), backend("r", 0, failure)}
		s.backends[1].ReplicaOf = "b1"
		s.findings = append(admin.BackendList{Backends: s.backends}.Findings(),
			admin.Finding{Urgency: admin.UrgencyToday, Kind: "replica", Subject: "b1", Detail: "r cannot be read", CausedBy: "r"})
		wantAll(t, s.page("/"), want...)
	}
}

func TestFailoverComesBeforeRepair(t *testing.T) {
	t.Parallel()
	s := newSite(t, false)
	s.backends = []admin.Backend{backend("b1", 5, "f1 imap down")}
	s.findings = admin.BackendList{Backends: s.backends}.Findings()
	s.findings[0].OfferFailover(admin.Offer{Advice: "power it off", Command: "murderctl backend fail-over b1"})

	for _, path := range []string{"/", "/backends"} {
		first, second, _ := strings.Cut(s.text(path), "Or repair it")
		wantAll(t, first, "power it off", "murderctl backend fail-over b1")
		wantAll(t, second, "murderctl backend status b1")
	}
}

func TestRolesOfPairs(t *testing.T) {
	t.Parallel()
	s := newSite(t, false)
	s.backends = []admin.Backend{{Server: "a"}, {Server: "ar", ReplicaOf: "a"}, {Server: "old", Fenced: true},
		{Server: "b", Fenced: true}, {Server: "br", ReplicaOf: "b"}, {Server: "c", Fenced: true}, {Server: "cr"}}
	s.pairs = []pairstatus.Status{
		{Backend: "a", Replica: "ar", State: pairstatus.StateActive, AutoSeconds: 30, Lag: &supervisor.Lag{Seconds: 2, Reached: s.now, Measured: s.now}},
		{Backend: "old", Replica: "a", State: pairstatus.StateReturned},
		{Backend: "b", Replica: "br", State: pairstatus.StateFenced},
		{Backend: "cr", State: pairstatus.StateActive, Redundancy: "lost"},
		{Backend: "alone", State: pairstatus.StateActive, Redundancy: "lost"},
		{Backend: "c", Replica: "cr", State: pairstatus.StateFenced},
	}
	wantAll(t, s.text("/backends"), "2 have no working replica.", "a active", "ar replica", "at most 2s behind", "after 30s",
		"old returned", "b failing over", "cr active", "c fenced", "alone active")
}

func TestOpenRoleChangeIsNeverOmitted(t *testing.T) {
	t.Parallel()
	s := newSite(t, false)
	s.history = []admin.RoleChange{{Kind: "return", Backend: "b1", State: "waiting", Error: "<b>off</b>"}}
	for id := range uint32(maxRoleChanges + 1) {
		s.history = append(s.history, admin.RoleChange{Job: id + 1, Kind: "switch-over", Backend: "a", Replica: "ar", State: "done", By: "jane"})
	}
	wantAll(t, s.text("/jobs"), "Return of b1 is not finished.", "<b>off</b>", "Switchover from a to ar", "by jane", "2 more are not shown.")
}

func TestProtectionOfPairs(t *testing.T) {
	t.Parallel()
	s := newSite(t, false)
	s.backends = []admin.Backend{{Server: "a"}, {Server: "b"}, {Server: "c", Fenced: true}, {Server: "cr"}}
	s.pairs = []pairstatus.Status{
		{Backend: "a", Replica: "ar", State: pairstatus.StateActive, Sync: "require", Protected: true},
		{Backend: "b", Replica: "br", State: pairstatus.StateActive, Sync: "prefer"},
		{Backend: "c", Replica: "cr", State: pairstatus.StateFenced},
		{Backend: "cr", State: pairstatus.StateActive, Redundancy: "lost", Sync: "require", Deferring: true},
	}
	wantAll(t, s.text("/backends"), "protected (require)", "not protected (prefer)", "deferring mail (require)")
}

func TestMissingMailOfPairs(t *testing.T) {
	t.Parallel()
	s := newSite(t, false)
	s.backends = []admin.Backend{{Server: "a"}, {Server: "c", Fenced: true}, {Server: "cr"}}
	const pairs = `[{"backend": "a", "replica": "ar", "state": "active", "sync": "prefer", "acknowledged": {"safe": true}},
		{"backend": "c", "replica": "cr", "state": "fenced", "acknowledged": {"cause": "<b>late</b>", "messages": 218}}]`
	if err := json.Unmarshal([]byte(pairs), &s.pairs); err != nil {
		t.Fatal(err)
	}
	wantAll(t, s.text("/backends"), "No acknowledged mail is missing", "<b>late</b>. 218 messages were acknowledged with one copy")
}
