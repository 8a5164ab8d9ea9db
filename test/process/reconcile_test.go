package process

import (
	"strings"
	"testing"

	"murder/cluster/mailboxes/reconcile"
	"murder/test/kit/harness"
)

// Without move.authname, and before a migration is finalized, there is no round and unknown users are not deferred.
func TestNoReconciliation(t *testing.T) {
	t.Parallel()
	for _, c := range []struct {
		name, skipped string
		set           []string
		doctor        bool
	}{
		{"no identity", "move.authname is not set", nil, true},
		{"old master", "migration", []string{"c1/move.authname=cyrus", "c1/move.password=labpass",
			"c1/migration.master=127.0.0.1:1", "c1/migration.authname=cyrus", "c1/migration.password=labpass"}, false},
	} {
		t.Run(c.name, func(t *testing.T) {
			t.Parallel()
			args := []string{"--demo-backends", "0", "--mupdate-backend", "be:labpass=be.test"}
			for _, set := range c.set {
				args = append(args, "--set", set)
			}
			cluster := harness.Start(t, harness.Options{Coordinators: 1, Args: args})
			client, err := cluster.Admin("c1")
			if err != nil {
				t.Fatal(err)
			}
			defer client.Close()
			if r, err := reconcile.Run.Call(t.Context(), client, reconcile.RoundRequest{Server: "be.test"}); err != nil || !strings.Contains(r.Skipped, c.skipped) {
				t.Errorf("round: %+v, %v", r, err)
			}
			out, _ := cluster.Murderctl(t.Context(), "c1", "doctor") // exits 1: there is one coordinator
			if strings.Contains(string(out), "move.authname is not set") != c.doctor {
				t.Errorf("doctor:\n%s", out)
			}
			metrics, err := cluster.Metrics(t.Context(), "f1")
			if incomplete, ok := metrics["murder_map_incomplete"]; err != nil || !ok || incomplete != 0 {
				t.Errorf("murder_map_incomplete is %v (exported: %t), %v", incomplete, ok, err)
			}
		})
	}
}

// The cluster may have been created by mistake, for a site whose backends have users.
func TestNewClusterDefersUnknownUsers(t *testing.T) {
	t.Parallel()
	args := append(setFlags("reconcile.every=1h"), "--backend", "be.test=127.0.0.1,imap=1,lmtp=1,pop3=1,sieve=1")
	s := registrySite{harness.Start(t, harness.Options{Coordinators: 1, Args: args}), t}

	s.await("mail is deferred", func() bool { return s.mailResult("f1", "jane") == "451 TEMP" })
}
