//go:build cyrus

package install

import (
	"strings"
	"testing"
)

// fenceOutsideSandbox runs a fence program that reads a key in a home directory and writes to the host, as an SSH or IPMI
// client would. A child of murderd.service can do neither.
func fenceOutsideSandbox(t *testing.T, coordinator *machine) {
	t.Helper()
	coordinator.run(`install -d -o murder /home/fence; echo key >/home/fence/key
		install -m 755 /dev/stdin /usr/local/bin/power-off`,
		"#!/bin/sh -e", `{ echo "$1"; id -un; cat /home/fence/key; grep NoNewPrivs /proc/self/status; } >/home/fence/result`)
	coordinator.run("cat >>/etc/murder/murderd.toml; systemctl restart murderd; murderctl wait --for leader,ready,voters --timeout 1m",
		"[failover]", `fence_exec = ["/usr/local/bin/power-off"]`)
	coordinator.run(`murderctl backend add spare.example.org --host 127.0.0.1
		murderctl backend test-fence spare.example.org --yes
		murderctl backend remove spare.example.org --yes`)
	const want = "spare.example.org murder key NoNewPrivs: 0"
	if got := strings.Join(strings.Fields(coordinator.run("cat /home/fence/result")), " "); got != want {
		t.Errorf("the fence program saw %q, want %q", got, want)
	}
}
