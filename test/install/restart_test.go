//go:build cyrus

package install

import (
	"fmt"
	"path/filepath"
	"strings"
	"testing"
)

// upgradeUnderLoad restarts a frontend twice, by hand and by "cluster upgrade", while IMAP and LMTP clients connect.
// systemd holds its sockets, so none may be refused. How long they waited is logged.
func upgradeUnderLoad(t *testing.T, coordinator, frontend *machine, release string) {
	t.Helper()
	frontend.copyTo("load.pl", release)
	frontend.run("rm -f stop; nohup perl load.pl '" + password + "' >load.log 2>&1 &")
	frontend.until("", "grep 'imap ok' load.log && grep 'lmtp ok' load.log")

	// The same program under another version name gives "cluster upgrade" one node to restart.
	frontend.run(fmt.Sprintf(`perl -0777 -i -pe 's/\Q%s\E/v8.9.9/g' /usr/bin/murderd; systemctl restart murderd`, currentVersion))
	coordinator.until("v8.9.9", "murderctl cluster status")
	running := frontend.run("pidof murderd")
	frontend.run("dpkg -i " + filepath.Base(release))
	if now := frontend.run("pidof murderd"); now != running {
		t.Errorf("the package has restarted murderd: process %s is now %s", running, now)
	}
	t.Log(coordinator.run("murderctl cluster upgrade --stable 1s --exec 'ssh {host} systemctl restart murderd'"))
	if frontend.run("pidof murderd") == running {
		t.Error("cluster upgrade has not restarted the frontend")
	}

	frontend.run("touch stop")
	count, longest := map[string]int{}, 0.0
	for line := range strings.Lines(strings.TrimSuffix(frontend.until("done\n", "cat load.log"), "done\n")) {
		var protocol, outcome string
		var waited float64
		if _, err := fmt.Sscan(line, &protocol, &outcome, &waited); err != nil {
			t.Fatalf("load.pl printed %q", line)
		}
		count[protocol+" "+outcome]++
		longest = max(longest, waited)
	}
	t.Logf("two restarts: %v; the longest wait for a greeting was %.2f s", count, longest)
	if refused := count["imap refused"] + count["lmtp refused"]; refused > 0 {
		t.Errorf("%d connections were refused", refused)
	}

	// Only a restart keeps the sockets.
	const refuses = "! (exec 3<>/dev/tcp/127.0.0.1/143)"
	frontend.run("systemctl stop murderd")
	frontend.until("", refuses)
	frontend.run("systemctl start murderd")
}
