package bench

import (
	"context"
	"errors"
	"fmt"
	"math/rand/v2"
	"os/exec"
	"path/filepath"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"testing"
	"time"

	"murder/test/kit/harness"
	"murder/test/kit/hosts"
	"murder/test/kit/imapline"
)

// How much longer does LIST take within 30 s after a distant coordinator has won an election, than with a near leader? Round
// trips take 30 ms to that coordinator, and 1 ms between the other nodes. It needs root.
func BenchmarkTieBreaker(b *testing.B) {
	for _, marked := range []bool{false, true} {
		b.Run(fmt.Sprint("tie_breaker=", marked), func(b *testing.B) {
			b.ReportMetric(0, "ns/op")
			if !hosts.IsIsolated() {
				reportIsolated(b)
				return
			}

			c := startWithDistantVoter(b, marked)
			near := medianList(b, c)

			c.AwaitOutput(b, "c1", "cluster transfer c2", "leadership was transferred")
			elected := time.Now()
			ctx, cancel := context.WithTimeout(b.Context(), 30*time.Second)
			defer cancel()
			if c.AwaitOtherLeader(ctx, "c2") == nil {
				b.ReportMetric(time.Since(elected).Seconds(), "s-handover")
			}
			after := medianList(b, c)

			b.ReportMetric(near.Seconds()*1000, "ms-near")
			b.ReportMetric(after.Seconds()*1000, "ms-after")
			b.ReportMetric(float64(after)/float64(near), "x-near")
		})
	}
}

// reportIsolated runs the benchmark in namespaces of its own, and reports the metrics of that run.
func reportIsolated(b *testing.B) {
	if err := hosts.Available(); err != nil {
		b.Skipf("needs %v", err)
	}
	bin, err := harness.Binaries()
	if err != nil {
		b.Fatal(err)
	}

	cmd := hosts.Isolated("-test.run=^$", "-test.bench=^"+b.Name()+"$", "-test.benchtime=1x")
	cmd.Env = append(cmd.Env, "MURDER_BIN="+bin)
	out, err := cmd.CombinedOutput()
	if err != nil {
		b.Fatalf("%v: %s", err, out)
	}

	for _, metric := range regexp.MustCompile(`\t *([0-9.]+) (\w+-\w+)`).FindAllStringSubmatch(string(out), -1) {
		value, _ := strconv.ParseFloat(metric[1], 64)
		b.ReportMetric(value, metric[2])
	}
}

// startWithDistantVoter returns a cluster in which c2 is distant, and does not lead.
func startWithDistantVoter(b *testing.B, marked bool) *harness.Cluster {
	c := harness.Start(b, harness.Options{Args: []string{"--demo-backends", "1", "--set", fmt.Sprint("c2/cluster.tie_breaker=", marked)}})
	network, err := hosts.Separate(c, rand.New(rand.NewPCG(1, 1)))
	if err != nil {
		b.Fatal(err)
	}
	b.Cleanup(network.Close)
	network.SetDefault(hosts.Link{Delay: 500 * time.Microsecond})
	network.SetLinks(hosts.Link{Delay: 15 * time.Millisecond}, "c2", "c1", "c3", "f1")

	for _, ids := range [][]string{{"c1", "c3", "f1"}, {"c2"}} {
		if err := c.StartAll(ids); err != nil {
			b.Fatal(err)
		}
	}
	if err := c.AwaitWhole(b.Context()); err != nil {
		b.Fatal(err)
	}

	startBackendHost(b, c, network)
	return c
}

// startBackendHost runs the demo backend on a host that the frontend reaches, and creates the user u1.
func startBackendHost(b *testing.B, c *harness.Cluster, network *hosts.Network) {
	host, _, _ := strings.Cut(c.Addr("b1", "imap"), ":")
	bin, err := harness.Binaries()
	if err := errors.Join(err, network.Add("b1", host)); err != nil {
		b.Fatal(err)
	}
	cmd := exec.CommandContext(b.Context(), filepath.Join(bin, "murderd"), "demo-backend", "--config", filepath.Join(c.Dir, "b1", "backend.json"))
	if err := c.Spawn("b1", cmd); err != nil {
		b.Fatal(err)
	}
	b.Cleanup(func() { cmd.Wait() })
	c.AwaitOutput(b, "c1", "status", "b1: up")

	conn, err := imapline.Login(c.Addr("b1", "imap"), "cyrus", password)
	if err != nil {
		b.Fatal(err)
	}
	defer shutIMAP(conn)
	if _, err := conn.OK("CREATE user.u1"); err != nil {
		b.Fatal(err)
	}
}

func medianList(b *testing.B, c *harness.Cluster) time.Duration {
	conn, err := imapline.Login(c.Addr("f1", "imap"), "u1", password)
	if err != nil {
		b.Fatal(err)
	}
	defer shutIMAP(conn)

	times := make([]time.Duration, 201)
	for i := range times {
		begun := time.Now()
		if _, err := conn.OK(`LIST "" "*"`); err != nil {
			b.Fatal(err)
		}
		times[i] = time.Since(begun)
	}
	slices.Sort(times)
	return times[len(times)/2]
}
