//go:build cyrus

package install

import (
	"path/filepath"
	"strings"
	"testing"
)

const manualSetup = "reference/backend-manual-setup.md"

// conversionBlocks has the heading of each block that converts a backend of a site without agents, or that adds a replica.
// No test runs them.
var conversionBlocks = []string{
	"Register its login", "Register its login", "Point Cyrus at the agent",
	"If an agent may not write", "If an agent may write for all backends",
	"Set up a replica manually", "Set up a replica manually",
}

// agentInstaller returns a function that installs an agent on a Cyrus server as the manual says.
func agentInstaller(g *guide, coordinator *machine, release string) func(*machine) {
	invite, install := g.take(manualSetup, "Install an agent"), g.take(manualSetup, "Install an agent")
	return func(backend *machine) {
		backend.copyTo(release)
		backend.run(strings.ReplaceAll(install, "TOKEN", token.FindString(coordinator.run(invite))))
	}
}

// asMover, followed by an IMAP command, runs that on a backend.
const asMover = `curl -sS -u "mover:$(cat /etc/cyrus/mover)" imap://localhost/ -X `

// restartAgent restarts and upgrades an agent while Cyrus changes folders. No change may fail, and the replication port
// may refuse no connection.
func restartAgent(t *testing.T, coordinator, backend *machine, release string) {
	t.Helper()
	backend.run("systemctl show -p After cyrus-imapd | grep murderd.service")
	backend.run("scp c1.example.org:/etc/murder/secrets/mover /etc/cyrus/mover")
	backend.copyTo("folders.pl")
	backend.run("rm -f stop; touch folders.log; nohup perl folders.pl >folders.log 2>&1 &")
	progress := func() {
		lines := strings.TrimSpace(backend.run("wc -l <folders.log"))
		backend.until("", "tail -n +$(("+lines+" + 6)) folders.log | grep ^ok")
	}
	for _, prepare := range []string{"true", "true", "dpkg -i " + filepath.Base(release)} {
		progress()
		backend.run(prepare + "; systemctl restart murderd")
	}
	progress()
	backend.run("touch stop")
	backend.until("done\n", "cat folders.log")
	if failures, err := backend.try("grep -vE '^(ok|done)' folders.log", ""); err == nil {
		t.Errorf("during three restarts of the agent:\n%s", failures)
	}
	t.Log(backend.run(`echo "$(grep -c ^ok folders.log) rounds of folder changes; the slowest: $(sort -k 2 -n folders.log | tail -n 1) s"`))

	// A drained agent refuses Cyrus. Back in service, it keeps its ports through a crash.
	coordinator.run("murderctl node drain be1")
	backend.until("", "! (exec 3<>/dev/tcp/127.0.0.1/3905)")
	coordinator.run("murderctl node undrain be1")
	backend.until("serving", "systemctl show -p StatusText murderd")
	backend.run(`pid=$(systemctl show -P MainPID murderd | grep -vx 0); kill -KILL $pid; tail -s 0.1 --pid $pid -f /dev/null
		(exec 3<>/dev/tcp/127.0.0.1/2006)
		` + asMover + "'CREATE user.jane.crash'")
	coordinator.run("murderctl mailbox show user.jane.crash")
}
