//go:build cyrus

package moves

import (
	"strings"
	"testing"

	"murder/test/cyrus"
	"murder/test/kit/harness"
	"murder/test/kit/loopback"
)

// No Cyrus runs, so all connections are the test's.
func TestRelayLimitsConnections(t *testing.T) {
	t.Parallel()
	cyrus.Require(t)
	net, err := loopback.Claim()
	noError(t, err)
	t.Cleanup(func() { net.Release() })
	args, err := cyrus.ClusterArgs(cyrus.Options{Net: net})
	noError(t, err)
	c := harness.Start(t, harness.Options{Net: net, Coordinators: 1, Args: append(args, "--set", "replication.max_connections=3")})
	connect := func() (conn lineSession, greeted bool) {
		conn, err := dialLines(c.Addr("c1", "csync"))
		noError(t, err)
		t.Cleanup(func() { conn.Close() })
		line, err := conn.ReadLine()
		return conn, err == nil && !strings.HasPrefix(line, "* BYE")
	}
	var last lineSession
	for range 3 {
		pairAwait(t, "a greeting", func() error {
			conn, greeted := connect()
			last = conn
			return pairCheck(greeted, "refused")
		})
	}
	if _, greeted := connect(); greeted {
		t.Error("a fourth connection was greeted")
	}
	last.Close()
	pairAwait(t, "a greeting after one has closed", func() error {
		_, greeted := connect()
		return pairCheck(greeted, "refused")
	})
}
