package bench

import (
	"errors"
	"fmt"
	"slices"
	"testing"
	"time"

	"murder/cluster/pairs/failover"
	"murder/test/cyrus"
	"murder/test/kit/harness"
	"murder/test/kit/lmtpline"
	"murder/test/kit/loopback"
	"murder/test/kit/mailuser"
)

// How long does it take from a killed Cyrus to the next delivery with automatic failover, beyond the configured wait? The backend
// has 100 users with an inbox each, the message is for the last of them, and the fence program returns at once.
func BenchmarkAutomaticFailover(b *testing.B) {
	cyrus.Require(b)
	const wait = 5 * time.Second
	var beyond []float64
	for b.Loop() { // a site fails over automatically only once in an hour
		beyond = append(beyond, (timeFailover(b, 100, wait) - wait).Seconds())
	}
	b.ReportMetric(0, "ns/op")
	b.ReportMetric(slices.Sorted(slices.Values(beyond))[len(beyond)/2], "s-beyond-wait")
}

func timeFailover(b *testing.B, users int, wait time.Duration) time.Duration {
	check := func(err error) {
		b.Helper()
		if err != nil {
			b.Fatal(err)
		}
	}
	poll := func(try func() error) {
		b.Helper()
		err := try()
		for end := time.Now().Add(3 * time.Minute); err != nil && time.Now().Before(end); err = try() {
			time.Sleep(20 * time.Millisecond)
		}
		check(err)
	}
	net, err := loopback.Claim()
	check(err)
	b.Cleanup(func() { net.Release() })
	o := cyrus.Options{Net: net, Users: []string{}}
	args, err := cyrus.ClusterArgs(o)
	check(err)
	args = append(args, "--mupdate-backend", "be1:labpass=be1.rig.test", "--set", `failover.fence_exec=["/bin/true"]`)
	cluster := harness.Start(b, harness.Options{Net: net, Coordinators: 3, Frontends: 1, Args: args})
	o.Mupdate = cluster.Addr("c1", "mupdate")
	o.Conf = map[string][]string{"be1": {"sync_log: yes", "sync_host: " + net.Host(1), "sync_port: 2505", "sync_try_imap: no",
		"sync_authname: be1", "sync_password: labpass", "sync_repeat_interval: 0"}}
	rig := cyrus.Start(b, o)
	backend, replica := rig.Node("be1"), rig.Node("be2")
	ctl := func(args ...string) error {
		_, err := cluster.Murderctl(b.Context(), "c1", args...)
		return err
	}
	check(ctl("backend", "replica", "sync", backend.Server, "off"))
	check(ctl("backend", "replica", "set", backend.Server, "--on", replica.Server))
	c, err := backend.IMAP("cyrus")
	check(err)
	user := ""
	for n := range users {
		user = fmt.Sprintf("u%05d", n)
		_, err := c.OK("CREATE user.%s", user)
		check(err)
	}
	c.Close()
	created := time.Now()
	stop, err := backend.Background("sync_client", "-R", "-L")
	check(err)
	defer stop()
	client, err := cluster.Admin("c1")
	check(err)
	defer client.Close()
	poll(func() error {
		list, err := failover.ListPairs.Do(b.Context(), client)
		if err == nil && (len(list) != 1 || list[0].Lag == nil || !list[0].Lag.Reached.After(created) || time.Since(list[0].Lag.Reached) > 3*time.Second) {
			err = errors.New("the replica is behind")
		}
		return err
	})
	poll(func() error { return ctl("backend", "replica", "auto", backend.Server, "--after", wait.String()) })

	killed := time.Now()
	backend.Kill()
	poll(func() error {
		c, err := lmtpline.Dial(cluster.Addr("f1", "lmtp"))
		if err != nil {
			return err
		}
		defer c.Close()
		replies, err := c.Deliver(mailuser.Message("first", 500), user)
		if err == nil && replies[0].Code != 250 {
			err = fmt.Errorf("%v", replies[0])
		}
		return err
	})
	return time.Since(killed)
}
