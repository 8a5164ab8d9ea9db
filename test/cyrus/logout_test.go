//go:build cyrus

package cyrus

import (
	"encoding/binary"
	"fmt"
	"net/netip"
	"os"
	"regexp"
	"strings"
	"testing"
	"time"
)

// awaitLogouts waits until the MUPDATE servers at addrs have closed the connections whose clients have left. A push's
// deletions are applied at its LOGOUT, and ctl_mboxlist exits without reading the reply. A node that a test has
// frozen closes nothing, so the wait may end without an error.
func awaitLogouts(t testing.TB, addrs []string) {
	t.Helper()
	var local []string
	for _, addr := range addrs {
		a, err := netip.ParseAddrPort(addr)
		if err != nil {
			t.Fatal(err)
		}
		local = append(local, fmt.Sprintf("%08X:%04X", binary.NativeEndian.Uint32(a.Addr().AsSlice()), a.Port()))
	}
	// proc_net(5): local address, remote address, state; 08 is CLOSE_WAIT.
	closing := regexp.MustCompile(`: (` + strings.Join(local, "|") + `) \S+ 08 `)
	tick := time.NewTicker(10 * time.Millisecond)
	defer tick.Stop()
	for end := time.Now().Add(5 * time.Second); time.Now().Before(end); <-tick.C {
		sockets, err := os.ReadFile("/proc/net/tcp")
		if err != nil {
			t.Fatal(err)
		}
		if !closing.Match(sockets) {
			return
		}
	}
}
