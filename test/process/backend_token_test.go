package process

import (
	"crypto/rand"
	"crypto/tls"
	"encoding/json"
	"fmt"
	"strings"
	"testing"
	"time"

	api "murder/cluster/admin"
	"murder/cluster/backends/enroll"
	"murder/cluster/members/jointoken"
	"murder/cluster/peer/identity"
	"murder/internal/mbox"
	"murder/test/kit/harness"
)

func TestOnlyABackendTokenYieldsPasswords(t *testing.T) {
	t.Parallel()
	ctx := t.Context()
	c := harness.Start(t, harness.Options{Coordinators: 1, Moves: true, Args: []string{"--admin", "cyrus:adminsecret"}})
	must := func(err error) {
		t.Helper()
		if err != nil {
			t.Fatal(err)
		}
	}
	host := func(command string) *enroll.Client {
		t.Helper()
		var created api.TokenAnswer
		must(c.MurderctlJSON(ctx, "c1", &created, strings.Fields(command)...))
		token, err := jointoken.Parse(created.Token)
		must(err)
		return &enroll.Client{Token: token, Nonce: rand.Text()}
	}
	registration := enroll.Registration{Password: rand.Text()}
	refused := func(client *enroll.Client, why string) {
		t.Helper()
		secrets, err := client.Register(ctx, registration)
		if err == nil || !strings.Contains(err.Error(), why) || secrets != (enroll.Secrets{}) {
			t.Errorf("got %+v, %v; want a refusal with %q", secrets, err, why)
		}
	}

	for _, role := range []string{"frontend", "agent"} {
		node := host("cluster token create --role " + role)
		refused(node, "not for a backend")
		node.Token.Secret += ` {"server":"new"}`
		refused(node, "unknown")
	}
	if out, err := c.Murderctl(ctx, "f1", "backend", "token", "new"); err == nil {
		t.Errorf("a frontend has created a token: %s", out)
	}
	refused(host("backend token new --lifetime 1ns"), "expired")
	revoked := host("backend token new")
	_, err := c.Murderctl(ctx, "c1", "cluster", "token", "revoke", revoked.Token.ID)
	must(err)
	refused(revoked, "revoked")

	first := host("backend token new --host 127.0.0.1")
	renamed := *first
	renamed.Token.Secret = strings.Replace(first.Token.Secret, "new", "b1", 1)
	refused(&renamed, "unknown")

	// A large server's names take several requests, and looking does not use up the token.
	names := []mbox.Name{"user.u1.Unheard"}
	for i := range 20000 {
		names = append(names, mbox.Name(fmt.Sprint("user.new", i)))
	}
	must(c.AwaitBackends(ctx))
	_, err = c.Murderctl(ctx, "c1", "mailbox", "create", "u1")
	must(err)
	second := &enroll.Client{Token: first.Token, Nonce: rand.Text()}
	comparison, err := second.Compare(ctx, append(names, "user.u1"), func(int) {})
	if err != nil || comparison.Conflicts != 2 || !strings.HasPrefix(comparison.Examples[0], "user.u1 exists on ") {
		t.Errorf("comparison: %+v, %v", comparison, err)
	}

	for range 2 {
		secrets, err := first.Register(ctx, registration)
		if err != nil || secrets.Admin.Password != "adminsecret" {
			t.Fatalf("got %+v, %v", secrets, err)
		}
	}
	refused(second, "has been used")

	frontend, err := c.Admin("f1")
	must(err)
	defer frontend.Close()
	site, err := enroll.GetSite.With("server", "new").Undecoded().Do(ctx, frontend)
	if err != nil || strings.Contains(string(site), "password") || strings.Contains(c.Logs(1000), "adminsecret") {
		t.Errorf("a password is in the logs, or the frontend has received %s, %v", site, err)
	}

	conn, err := tls.Dial("tcp", first.Token.Addresses[0], identity.JoinConfig(first.Token.Cluster, first.Token.CAHash, first.Token.Pins, time.Now))
	must(err)
	if _, err := jointoken.Call[json.RawMessage](ctx, conn, "status", struct{}{}); err == nil || !strings.Contains(err.Error(), "certificate") {
		t.Errorf("a member's request without a certificate: %v", err)
	}
}
