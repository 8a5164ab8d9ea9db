//go:build cyrus

// Package fence tests the programs in deploy/fence with the real ipmitool, virsh and fence-agents, against simulators.
package fence

import (
	"fmt"
	"net"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"murder/test/cyrus"
	"murder/test/kit/wait"
)

func require(t *testing.T, programs ...string) {
	t.Helper()
	for _, program := range programs {
		if _, err := exec.LookPath(program); err != nil {
			cyrus.Lacking(t, program+" (Debian: ipmitool openipmi libvirt-clients)")
		}
	}
}

func noError(t *testing.T, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}

func write(t *testing.T, text string) (path string) {
	t.Helper()
	path = filepath.Join(t.TempDir(), "file")
	noError(t, os.WriteFile(path, []byte(text), 0o700))
	return path
}

// fence runs a program for be1. It wants a failure that contains refusal, or success if that is empty.
func fence(t *testing.T, program, table, refusal string) {
	t.Helper()
	cmd := exec.Command("/bin/sh", "../../deploy/fence/"+program, write(t, "# a comment\n\n"+table), "be1")
	if refusal != "" {
		cmd.Env = append(os.Environ(), "FENCE_WAIT=0")
	}
	out, err := cmd.CombinedOutput()
	if (err == nil) != (refusal == "") || !strings.Contains(string(out), refusal) || strings.Contains(string(out), "secret") {
		t.Errorf("with %q: %v, %q; want %q", table, err, out, refusal)
	}
}

const bmcConfig = `name "test"
set_working_mc 0x20
startlan 1
addr 127.0.0.1 %d
priv_limit admin
allowed_auths_operator md5
guid 000102030405060708090a0b0c0d0e0f
endlan
chassis_control "/bin/sh %s"
user 2 true "fence" "secret" operator 10 md5
`

// chassis keeps in a file how many more commands it takes until the power drops.
const chassis = `left=$(cat %[1]s)
case "$*" in
"get power") echo "power:$((left > 0))" ;;
"set power 0") [ "$left" -gt 0 ] && echo $((left - 1)) >%[1]s ;;
esac
`

func startBMC(t *testing.T, state, password string) (port int, stop func()) {
	free, err := net.ListenUDP("udp", &net.UDPAddr{IP: net.IPv4(127, 0, 0, 1)})
	noError(t, err)
	port = free.LocalAddr().(*net.UDPAddr).Port
	noError(t, free.Close())

	config := write(t, fmt.Sprintf(bmcConfig, port, write(t, fmt.Sprintf(chassis, state))))
	commands := write(t, "mc_setbmc 0x20\nmc_add 0x20 0 no-device-sdrs 1 1 1 0x9f 1 1\nmc_enable 0x20\n")
	sim := exec.Command("ipmi_sim", "-n", "-c", config, "-f", commands, "-s", t.TempDir())
	sim.Stdout, sim.Stderr = t.Output(), t.Output()
	noError(t, sim.Start())
	stop = func() { _, _ = sim.Process.Kill(), sim.Wait() }
	t.Cleanup(stop)

	wait.NoError(t, 30*time.Second, func() error {
		return exec.Command("ipmitool", "-I", "lanplus", "-C", "3", "-H", "127.0.0.1", "-p", fmt.Sprint(port),
			"-U", "fence", "-f", password, "-L", "OPERATOR", "chassis", "power", "status").Run()
	})
	return port, stop
}

func TestIPMI(t *testing.T) {
	require(t, "ipmitool", "ipmi_sim")
	state, password := write(t, "3\n"), write(t, "secret\n")
	port, stop := startBMC(t, state, password)
	line := func(server, file string) string {
		return fmt.Sprintf("%s 127.0.0.1 fence %s %d 3\n", server, file, port)
	}
	good := line("be1", password)

	for _, c := range []struct{ table, refusal, left string }{
		{line("be10", password), "is not listed", "3"},
		{good + good, "more than once", "3"},
		{good + line("be2", password), "shares its BMC", "3"},
		{"be1", "needs a BMC", "3"},
		{line("be1", "secret"), "password file", "3"},
		{line("be1", write(t, "wrong\n")), "does not confirm", "3"},
		{good, "Chassis Power is on", "2"},
		{good, "", "0"},
		{strings.TrimSuffix(good, " 3\n"), "", "0"}, // it is off already, and ipmitool chooses the cipher suite
	} {
		fence(t, "fence-ipmi", c.table, c.refusal)
		if left, err := os.ReadFile(state); string(left) != c.left+"\n" {
			t.Fatalf("with %q the chassis is at %q, %v; want %s", c.table, left, err, c.left)
		}
	}

	stop()
	fence(t, "fence-ipmi", good, "does not confirm")
}

func TestLibvirt(t *testing.T) {
	require(t, "virsh")
	var domains strings.Builder
	for name, state := range map[string]string{"running": "", "paused": "<test:runstate>3</test:runstate>", "off": "<test:runstate>5</test:runstate>", "transient": "<test:transient/>"} {
		fmt.Fprintf(&domains, `<domain type="test" xmlns:test="http://libvirt.org/schemas/domain/test/1.0">
			<name>%s</name><memory>1024</memory><os><type>hvm</type></os>%s</domain>`, name, state)
	}
	uri := "test://" + write(t, "<node>"+domains.String()+"</node>")

	for table, refusal := range map[string]string{
		"be1 URI running # a comment\nbe2 URI off": "",
		"be1 URI paused":                      "",
		"be1 URI off":                         "",
		"be1 URI transient":                   "does not confirm",
		"be1 URI absent":                      "does not confirm",
		"be1 URI.absent running":              "does not confirm",
		"be10 URI running":                    "is not listed",
		"be1 URI off\nbe1 URI running":        "more than once",
		"be1 URI running\nbe2 URI running":    "shares its domain",
		"be1 URI":                             "needs a URI and a domain",
		"be1 URI 1":                           "needs the UUID",
		"be1 URI a;b":                         "needs the UUID",
		"be1 test://joe:secret@/default test": "has a password",
	} {
		fence(t, "fence-libvirt", strings.ReplaceAll(table, "URI", uri), refusal)
	}
}
