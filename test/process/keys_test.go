package process

import (
	"context"
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"testing"

	adminapi "murder/cluster/admin"
	"murder/cluster/peer/identity"
	"murder/test/kit/harness"
	"murder/test/kit/ledger"
)

// authorities returns what each node trusts.
func authorities(t *testing.T, c *harness.Cluster) map[string]string {
	t.Helper()
	trusted := map[string]string{}
	for _, id := range c.Nodes() {
		data, err := os.ReadFile(filepath.Join(c.Dir, id, "data", identity.CAFile))
		if err != nil {
			t.Fatal(err)
		}
		trusted[id] = string(data)
	}
	return trusted
}

// replaced checks that all nodes trust one authority, and that it is not the one of before.
func replaced(t *testing.T, c *harness.Cluster, before string) string {
	t.Helper()
	var one string
	for id, ca := range authorities(t, c) {
		if one == "" {
			one = ca
		}
		if ca == before || ca != one || strings.Count(ca, "BEGIN") != 1 {
			t.Errorf("node %s trusts\n%s", id, ca)
		}
	}
	return one
}

// The cluster gets new keys while it is written to: nobody is refused, or left without an answer.
func TestRotateKeys(t *testing.T) {
	t.Parallel()
	c := harness.Start(t, harness.Options{})
	d := desk{t, c, "c1"}
	before := authorities(t, c)["c1"]
	if out := d.fails("cluster", "rotate-keys"); !strings.Contains(out, "4 nodes take part") || !strings.Contains(out, "--yes") {
		t.Error(out)
	}
	l := ledger.Start(writers, c.Addrs("mupdate"), admin, password)
	defer l.Stop()
	goOn(t, l, 20)
	if out := d.run("cluster", "rotate-keys", "--yes"); !strings.Contains(out, "old ones are no longer valid") {
		t.Error(out)
	}
	goOn(t, l, 20)
	settle(t, c, l)
	if _, unknown, _ := l.Summary(); unknown > 0 {
		t.Errorf("%d writes got no answer", unknown)
	}
	noneRefused(t, l)
	replaced(t, c, before)
}

// At each step a node is killed: the one that alone has the new authority's key, the leader, a frontend. The others go on with
// the writes, and the rotation ends when the node is back and the command is given again.
func TestRotateKeysWithLosses(t *testing.T) {
	t.Parallel()
	c := harness.Start(t, harness.Options{})
	before := authorities(t, c)["c1"]
	l := ledger.Start(writers, c.Addrs("mupdate"), admin, password)
	defer l.Stop()
	goOn(t, l, 20)
	ctx, cancel := context.WithTimeout(t.Context(), 4*patience)
	defer cancel()
	at := "c1"
	for _, step := range []string{"trust", "use", "drop"} {
		reach(t, ctx, c, at, step)
		victim := at
		switch step {
		case "use":
			victim = leaderOf(t, c)
		case "drop":
			victim = "f1"
		}
		if err := c.Kill(victim); err != nil {
			t.Fatal(err)
		}
		at = "c1"
		if victim == at {
			at = "c2"
		}
		goOn(t, l, 20)
		await(t, ctx, "it is said who is missing", func() error {
			out, err := c.Murderctl(ctx, at, "cluster", "rotate-keys", "--yes", "--timeout", "3s")
			if said := fmt.Sprint(string(out), err); err == nil || !strings.Contains(said, victim+" does not respond") || !strings.Contains(said, "to resume") {
				return fmt.Errorf("without %s at %s: %s", victim, step, said)
			}
			return nil
		})
		if err := c.Start(victim); err != nil {
			t.Fatal(err)
		}
		goOn(t, l, 20)
	}
	desk{t, c, at}.retry("cluster", "rotate-keys", "--yes")
	settle(t, c, l)
	noneRefused(t, l)
	replaced(t, c, before)
}

// reach asks a node for steps until the cluster is at one.
func reach(t *testing.T, ctx context.Context, c *harness.Cluster, id, step string) {
	t.Helper()
	client, err := c.Admin(id)
	if err != nil {
		t.Fatal(err)
	}
	defer client.Close()
	await(t, ctx, "step "+step, func() error {
		k, err := adminapi.RotateKeys.Call(ctx, client, adminapi.RotateRequest{Begin: step == "trust"})
		if err == nil && k.Step != step {
			err = fmt.Errorf("%+v", k)
		}
		return err
	})
}

func noneRefused(t *testing.T, l *ledger.Ledger) {
	t.Helper()
	if refused, first, _ := l.Refused(); refused > 0 {
		t.Errorf("%d writes were refused, the first: %s", refused, first)
	}
}
