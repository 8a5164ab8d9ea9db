//go:build cyrus

package fence

import (
	"fmt"
	"net"
	"net/http"
	"net/http/httptest"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"sync/atomic"
	"testing"

	"murder/test/cyrus"
)

// requireAgents uses the agents that make test-deps unpacks, or else installed ones.
func requireAgents(t *testing.T) {
	t.Helper()
	usr, err := filepath.Abs("../../bin/fence-agents/usr")
	noError(t, err)
	t.Setenv("PATH", usr+"/sbin:"+os.Getenv("PATH")+":/usr/sbin")
	t.Setenv("PYTHONPATH", usr+"/share/fence")
	t.Setenv("no_proxy", "*")
	if exec.Command("fence_dummy", "--version").Run() != nil {
		cyrus.Lacking(t, "fence_dummy (Debian: fence-agents)")
	}
}

func TestAgentDummy(t *testing.T) {
	requireAgents(t)
	const options = "agent=fence_dummy\nstatus_file=STATE\n"
	const good = "[be1]\n" + options

	for _, c := range []struct{ file, before, after, refusal string }{
		{good, "on", "off", ""},
		{good, "off", "off", ""},
		{good + "action=reboot\nhelp=1", "on", "off", ""},
		{"[be2]\r\nbroken\r\n [be1] \r\n\r\n # a comment\r\nagent = fence_dummy\r\nstatus-file = \"STATE\"\r\n", "on", "off", ""},
		{good, "unknown", "unknown", "Unable to obtain correct plug status"},
		{good + "pasword=secret", "unknown", "unknown", "unknown option 'pasword'"},
		{"[be10]\n" + options, "on", "on", "is not listed"},
		{good + good, "on", "on", "more than once"},
		{good + "plug=1\n[be2]\nport=1\n" + options, "on", "on", "shares its machine"},
		{options + good, "on", "on", "needs a [SERVERNAME] line"},
		{good + "secret", "on", "on", "needs OPTION=VALUE in line 6"},
		{good + "delay=0\raction=reboot", "on", "on", "needs OPTION=VALUE"},
		{good + "plug=1\nport=2", "on", "on", "repeats an option"},
		{good + "plug=1,2", "on", "on", "exactly one machine"},
		{good + "plug=", "on", "on", "exactly one machine"},
		{good + "plug=mail #2", "on", "on", "double quotes"},
		{"[be1]", "on", "on", "needs an agent"},
		{"[be1]\nagent=fence_absent", "on", "on", "install fence-agents"},
		{"[be1]\nagent=fence_zvmip", "on", "on", "unknown machines as off"},
	} {
		state := write(t, c.before)
		fence(t, "fence-agent", strings.ReplaceAll(c.file, "STATE", state), c.refusal)
		if after, err := os.ReadFile(state); string(after) != c.after {
			t.Errorf("with %q the machine is %q, %v; want %s", c.file, after, err, c.after)
		}
	}
}

// A stub shows what an agent receives, and gives responses that the real ones cannot be made to give.
func TestAgentProtocol(t *testing.T) {
	const options = "\npassword=secret\nmissing_as_off=1\nverbose=1\ndebug-file=log\nmethod=cycle\naction=on\n"
	for script, refusal := range map[string]string{
		`echo $# arguments $(cat)`: `0 arguments action=status password="***"; 0 arguments action=off password="***"` + "\n",
		`exit 0`:                   "no response",
		`exit 2`:                   "no response",
		`echo Status: OFF; exit 1`: "does not confirm",
		// The first attempt fails.
		`echo >>"$0.calls"; [ $(wc -l <"$0.calls") -gt 2 ] && echo Status: OFF && exit 2`: "",
	} {
		stub := filepath.Join(t.TempDir(), "fence_stub")
		noError(t, os.WriteFile(stub, []byte("#!/bin/sh\n"+script+"\n"), 0o700))
		fence(t, "fence-agent", "[be1]\nagent="+stub+options, refusal)
	}
}

const hypervisorPassword = `secret #="$x\n`

// hypervisor mocks the requests that fence_pve and fence_vmware_rest send. Its only machine is called 101.
type hypervisor struct {
	off, stuck atomic.Bool
}

func (h *hypervisor) ServeHTTP(w http.ResponseWriter, r *http.Request) {
	either := func(condition bool, yes, no string) string {
		if condition {
			return yes
		}
		return no
	}
	switch r.Method + " " + r.URL.RequestURI() {
	case "POST /api2/json/access/ticket":
		fmt.Fprintf(w, `{"data":%s}`, either(r.FormValue("password") == hypervisorPassword, `{"ticket":"t","CSRFPreventionToken":"c"}`, "null"))
	case "GET /api2/json/nodes":
		fmt.Fprint(w, `{"data":[{"node":"pve1"},{"node":"pve2"}]}`)
	case "GET /api2/json/nodes/pve2/qemu/101/status/current":
		fmt.Fprintf(w, `{"data":{"status":%q}}`, either(h.off.Load(), "stopped", "running"))
	case "POST /rest/com/vmware/cis/session":
		if _, password, _ := r.BasicAuth(); password != hypervisorPassword {
			w.WriteHeader(http.StatusUnauthorized)
			return
		}
		fmt.Fprint(w, `{"value":"session"}`)
	case "GET /rest/vcenter/vm?filter.names=101":
		fmt.Fprintf(w, `{"value":[{"vm":"vm-1","power_state":%q}]}`, either(h.off.Load(), "POWERED_OFF", "POWERED_ON"))
	case "POST /api2/json/nodes/pve2/qemu/101/status/stop", "POST /rest/vcenter/vm/vm-1/power/stop":
		h.off.Store(!h.stuck.Load())
		fmt.Fprint(w, `{}`)
	default:
		fmt.Fprint(w, `{"data":null,"value":[]}`)
	}
}

func TestAgentHypervisors(t *testing.T) {
	requireAgents(t)
	for agent, option := range map[string]string{"fence_pve": "pve_node_auto=1", "fence_vmware_rest": "ssl_secure=1"} {
		t.Run(agent, func(t *testing.T) {
			var h hypervisor
			server := httptest.NewTLSServer(&h)
			defer server.Close()
			verified := fmt.Sprintf("[be1]\nagent=%s\n%s\nip=127.0.0.1\nipport=%d\nusername=fence\npassword=\"%s\"\nplug=101\n"+
				"power_wait=0\npower_timeout=1\nstonith_status_sleep=0\n",
				agent, option, server.Listener.Addr().(*net.TCPAddr).Port, hypervisorPassword)
			good := strings.Replace(verified, "ssl_secure=1", "", 1) + "ssl_insecure=1\n"
			check := func(file, refusal string) {
				t.Helper()
				fence(t, "fence-agent", file, refusal)
				if h.off.Load() != (refusal == "") {
					t.Fatalf("with %q the machine is off: %v", file, h.off.Load())
				}
			}

			check(verified+"ssl_insecure=0", "Unable to connect/login")
			check(strings.Replace(good, "secret", "wrong secret", 1), "Unable to connect/login")
			check(strings.Replace(good, "plug=101", "plug=102", 1)+"missing_as_off=1", "plug is not available")
			h.stuck.Store(true)
			check(good, "Status: ON")
			h.stuck.Store(false)
			check(good+"action=reboot\nmethod=cycle", "")
			check(good, "") // it is off already

			server.Close()
			fence(t, "fence-agent", good, "Unable to connect/login")
		})
	}
}
