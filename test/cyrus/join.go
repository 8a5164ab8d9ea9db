package cyrus

import (
	"fmt"
	"os"
	"path/filepath"
	"strings"
)

// ClusterArgs are the arguments of `murderd dev` for a cluster of ours before the backends of a rig, which needs a Net.
func ClusterArgs(o Options) ([]string, error) {
	defaults(&o)
	args := []string{"--demo-backends", "0", "--admin", o.Admin + ":" + o.Password, "--proxy", o.Proxy + ":" + o.Password,
		"--set", fmt.Sprintf("namespace.altnamespace=%t", o.Unix), "--set", fmt.Sprintf("namespace.unixhierarchysep=%t", o.Unix)}
	for i := 1; i <= o.Backends; i++ {
		args = append(args, "--backend", fmt.Sprintf("be%d.%s=%s,imap=%d,lmtp=%d,pop3=%d,sieve=%d",
			i, o.Domain, o.Net.Host(10+i), IMAPPort, LMTPPort, POP3Port, SievePort))
	}
	for _, u := range o.Users {
		args = append(args, "--user", u+":"+o.Password)
	}
	sorted, err := o.Releases[""].OrderArgs(o.Proxy)
	return append(args, sorted...), err
}

// hostsRoom is the length of the file of names: glibc reads so much at once, and so never half a change.
const hostsRoom = 4096

// hosts is the file of names that the nodes see.
func (r *Rig) hosts() string {
	var b strings.Builder
	for _, n := range r.nodes {
		if r.options.Hosts[n.Server] == nil { // else a relay has its address
			fmt.Fprintf(&b, "%s %s %s\n", n.Host, n.Server, n.Name)
		}
	}
	for name, addrs := range r.options.Hosts {
		for _, a := range addrs {
			fmt.Fprintf(&b, "%s %s\n", a, name)
		}
	}
	return b.String()
}

// Turn gives a name of Options.Hosts other addresses. Processes that run find them at their next look-up, as after a
// change in the DNS.
func (r *Rig) Turn(name string, addrs ...string) error {
	r.options.Hosts[name] = addrs
	return r.view.setHosts(r.hosts())
}

// Drift is what a push would change (ctl_mboxlist -mw): nothing, if a backend's list and the MUPDATE server's agree.
func (n *Node) Drift() (string, error) {
	out, err := n.Exec("ctl_mboxlist", "-m", "-w")
	return strings.TrimSpace(out), err
}

// setHosts writes over the names in place, for the file is mounted.
func (v view) setHosts(names string) error {
	system, err := os.ReadFile("/etc/hosts")
	if err != nil && !os.IsNotExist(err) {
		return err
	}
	text := names + string(system)
	f, err := os.OpenFile(filepath.Join(string(v), "hosts"), os.O_CREATE|os.O_WRONLY, 0o644)
	if err != nil {
		return err
	}
	defer f.Close()
	before, err := f.Stat()
	if err != nil {
		return err
	}
	room := max(hostsRoom, int(before.Size())) // what was longer must not stay behind the new end
	_, err = f.WriteAt([]byte(text+strings.Repeat("\n", max(0, room-len(text)))), 0)
	return err
}
