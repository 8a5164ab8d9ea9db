//go:build cyrus

package console

import (
	"fmt"
	"net/url"
	"slices"
	"strings"
	"testing"
	"time"

	"murder/cluster/admin"
	"murder/cluster/pairs/pairstatus"
	"murder/test/cyrus"
	"murder/test/kit/harness"
	"murder/test/kit/imapline"
	"murder/test/kit/loopback"
)

// startPair returns a site in which be1 has the user u1, and replicates to be2.
func startPair(t *testing.T, conf map[string][]string, settings ...string) (c *harness.Cluster, be1, be2 *cyrus.Node) {
	n, err := loopback.Claim()
	check(t, err)
	t.Cleanup(func() { n.Release() })
	o := cyrus.Options{Net: n, Backends: 2, Users: []string{}, LoginOf: map[string]string{"be1": "be1", "be2": "be2"}, Conf: conf}
	args, err := cyrus.ClusterArgs(o)
	check(t, err)
	for name := range o.LoginOf {
		order, err := cyrus.OrderArgs(name)
		check(t, err)
		args = slices.Concat(args, []string{"--mupdate-backend", name + ":" + password + "=" + name + ".rig.test"}, order)
	}
	for _, setting := range settings {
		args = append(args, "--set", setting)
	}
	c = harness.Start(t, harness.Options{Net: n, Args: args})

	o.Mupdate = c.Addr("f1", "mupdate")
	rig, err := cyrus.New(o)
	check(t, err)
	t.Cleanup(func() { rig.Close() })
	be1, be2 = rig.Node("be1"), rig.Node("be2")

	printed, err := c.Murderctl(t.Context(), "c1", "backend", "replica", "set", be1.Server, "--on", be2.Server)
	check(t, err)
	_, err = c.Murderctl(t.Context(), "c1", "backend", "replica", "sync", be1.Server, "off") // so only an operator fails it over
	check(t, err)
	_, lines, _ := strings.Cut(string(printed), "# imapd.conf\n")
	imapdConf, cyrusConf, _ := strings.Cut(lines, "# cyrus.conf\n")
	for _, be := range rig.Backends() {
		check(t, be.Extend(imapdConf, cyrusConf[:strings.LastIndex(cyrusConf, "}")+1]+"\n"))
	}
	check(t, rig.StartAll())

	conn, err := be1.IMAP(rig.Admin())
	check(t, err)
	defer conn.Close()
	_, err = conn.OK("CREATE user.u1")
	check(t, err)
	return c, be1, be2
}

// TestPairInChromium follows a pair through its life on a frontend's console, and runs the failover that the page offers.
func TestPairInChromium(t *testing.T) {
	t.Parallel()
	cyrus.Require(t, "chromium")
	c, be1, be2 := startPair(t, nil)
	f1 := logIn(t, c, "f1", url.Values{"user": {"cyrus"}, "password": {password}})
	b := startBrowser(t)
	b.open(link(t, c, "f1"))
	b.load(func() { eval[bool](b, `document.querySelector("button").focus(), true`); b.press("Enter") })

	run := func(args ...string) {
		t.Helper()
		_, err := c.Murderctl(t.Context(), "c1", args...)
		check(t, err)
	}
	awaitReplicated := func() {
		t.Helper()
		now := time.Now()
		eventually(t, func() string {
			var pairs []pairstatus.Status
			check(t, c.MurderctlJSON(t.Context(), "c1", &pairs, "backend", "replica", "list"))
			if len(pairs) != 1 || pairs[0].Lag == nil || !pairs[0].Lag.Reached.After(now) {
				return fmt.Sprintf("not replicated: %+v", pairs)
			}
			return ""
		})
	}
	inspect := func(stage string, status ...string) {
		t.Helper()
		b.inspect(stage+"-overview", f1.base+"/")
		b.inspect(stage+"-backends", f1.base+"/backends")
		var out []byte
		eventually(t, func() string {
			out, _ = c.Murderctl(t.Context(), "f1", "status", "-o", "wide") // it exits with 1 for a problem
			return lacks(string(out), status...)
		})
		t.Logf("%s:\n%s", stage, out)
	}

	awaitReplicated()
	f1.await("/", "No problems found.", be1.Server+" active, up", be2.Server+" replica, up", "at most ")
	inspect("healthy", "No problems found.")

	check(t, be2.Stop())
	f1.await("/", be2.Server+" is down. "+be1.Server+" has no working replica", be2.Server+" replica, down", "lag unknown: ")
	awaitRecorded(t, c, "f1", be1.Server, admin.PairNoReplica)
	inspect("dead-replica", "\n1 problem:", be1.Server+" has no working replica")

	check(t, be2.Start())
	awaitReplicated()
	run("backend", "switch-over", be1.Server, "--yes")
	awaitReplicated()
	awaitRecorded(t, c, "f1", be2.Server, admin.PairNoReplica) // the history follows the users

	check(t, be2.Stop())
	f1.await("/", be2.Server+" is down. 1 user cannot read mail", "first power "+be2.Server+" off", "has not responded for")
	awaitRecorded(t, c, "f1", be2.Server, admin.PairUnreachable)
	inspect("dead-backend", "\n1 problem:", "deferred.\n    -> to fail over to "+be1.Server+" (at most ")
	if text := eval[string](b, "document.body.textContent"); strings.Count(text, "backend fail-over") != 1 {
		t.Errorf("the failover is not offered exactly once:\n%s", text)
	}

	offered := strings.Fields(eval[string](b, `document.querySelector(".todo .run").textContent`))
	run(append(offered[1:], "--yes")...)
	f1.await("/", be1.Server+" has no working replica.", be2.Server+" fenced", "--rejoin")
	awaitRecorded(t, c, "f1", be1.Server, admin.PairUnreachable)
	inspect("failed-over", "\n1 problem:", "no working replica")
	conn, err := imapline.Login(c.Addr("f1", "imap"), "u1", password)
	check(t, err)
	defer conn.Close()
	_, err = conn.OK("SELECT INBOX")
	check(t, err)

	run("backend", "return", be2.Server, "--rejoin", "--yes", "--detach")
	f1.await("/jobs", "Return of "+be2.Server+" is not finished.")
	f1.await("/backends", be2.Server+" waiting to return")
	check(t, be2.Start())
	f1.await("/jobs", "No job is running.", "Switchover from "+be1.Server+" to "+be2.Server, "users waited ",
		"Failover from "+be2.Server+" to "+be1.Server, "0 messages and 0 mailboxes recovered")
	b.inspect("pair-jobs", f1.base+"/jobs")
	f1.await("/", "No problems found.", be2.Server+" replica, up")
}
