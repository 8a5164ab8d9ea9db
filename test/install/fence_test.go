//go:build cyrus

package install

import (
	"strings"
	"testing"
)

// fenceProgram reads a key from the home that ssh would use, and writes to the host. A child of murderd.service can do neither.
// It then waits while the test checks whether the daemon can read the key, by its path or through /proc.
const fenceProgram = `#!/bin/sh -e
key=~murder/.ssh/key
{ echo "$1"; id -un; cat $key; grep NoNewPrivs /proc/self/status; } >/home/fence/result
echo $key /proc/$$/root$key >/run/murder-mta/paths
cat /run/murder-mta/readable >>/home/fence/result`

// readKeys serves the two pipes of fenceProgram. It replaces the unit's reload command, which runs in the daemon's sandbox.
const readKeys = `#!/bin/sh
paths=$(cat /run/murder-mta/paths)
{ echo daemon reads:; cat $paths || true; } >/run/murder-mta/readable`

// fenceOutsideSandbox runs a fence program on a new host, with the home of 0.4.0, and after the manual's steps to leave that.
func fenceOutsideSandbox(t *testing.T, coordinator *machine) {
	t.Helper()
	coordinator.run(`install -d -o murder /home/fence ~murder/.ssh; echo key >~murder/.ssh/key; mkfifo -m 666 /run/murder-mta/{paths,readable}
		install -m 755 /dev/stdin /usr/local/bin/power-off`, fenceProgram)
	coordinator.run("install -m 755 /dev/stdin /usr/local/bin/read-keys", readKeys)
	const dropIn = "/run/systemd/system/murderd.service.d/read-keys.conf"
	coordinator.run("install -D -m 644 /dev/stdin "+dropIn+"; systemctl daemon-reload", "[Service]", "ExecReload=", "ExecReload=/usr/local/bin/read-keys")
	defer coordinator.run("rm " + dropIn + "; systemctl daemon-reload")
	coordinator.run("cat >>/etc/murder/murderd.toml; systemctl restart murderd", "[failover]", `fence_exec = ["/usr/local/bin/power-off"]`)
	check := func(exposed bool) {
		t.Helper()
		coordinator.run("murderctl wait --for leader,ready,voters --timeout 1m")
		coordinator.run("systemctl reload --no-block murderd")
		// Every node probes the spare, and on the default ports the frontend would reach itself.
		coordinator.run(`murderctl backend add spare.example.org --host 127.0.0.1 --imap 1 --lmtp 2 --pop3 3 --sieve 4
			murderctl backend test-fence spare.example.org --yes
			murderctl backend remove spare.example.org --yes`)

		want := "spare.example.org murder key NoNewPrivs: 0 daemon reads:"
		if exposed {
			want += " key"
		}
		if got := strings.Join(strings.Fields(coordinator.run("cat /home/fence/result")), " "); got != want {
			t.Errorf("the fence program saw %q, want %q", got, want)
		}
		if report := coordinator.run("murderctl doctor || true"); strings.Contains(report, "/var/lib/murder/.ssh") != exposed {
			t.Errorf("want a notice about the keys: %v, got %s", exposed, report)
		}
	}
	check(false)

	coordinator.run(`systemctl stop murderd; mv ~murder/.ssh /var/lib/murder; usermod --home /var/lib/murder murder
		systemd-sysusers murder.conf; systemctl start murderd`)
	check(true)

	coordinator.run(newGuide(t, "../..").take("guides/automatic-failover.md", "Move the fence program's SSH keys"))
	check(false)
}
