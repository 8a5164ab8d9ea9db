// Package postfix runs an instance of Postfix with files of its own, made of deploy/postfix.
package postfix

import (
	"fmt"
	"net"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"syscall"
	"testing"
	"time"

	"murder/test/kit/harness"
	"murder/test/kit/wait"
)

const limit = 30 * time.Second

// Instance is one Postfix. It retries deferred mail within seconds.
type Instance struct {
	Dir, Log string
	SMTP     string // its address

	t      testing.TB
	master *exec.Cmd
}

// New writes the files into dir, which other users must be able to reach. replace are pairs of strings for the example files.
func New(t testing.TB, dir, smtp string, replace ...string) *Instance {
	t.Helper()
	p := &Instance{Dir: dir, Log: dir + "/log", SMTP: smtp, t: t}
	p.Run("install", "-d", dir, dir+"/queue")
	p.Run("install", "-d", "-o", "postfix", dir+"/data")

	write := func(name, own string) {
		example, err := os.ReadFile("../../deploy/postfix/" + name)
		p.must(err)
		p.must(os.WriteFile(filepath.Join(dir, name), []byte(own+strings.NewReplacer(replace...).Replace(string(example))), 0o644))
	}
	write("main.cf", fmt.Sprintf(mainCF, dir))
	write("master.cf", smtp+masterCF)
	p.Run("postconf", "-e", "queue_run_delay=2s", "minimal_backoff_time=1s", "maximal_backoff_time=2s")
	p.Run("postfix", "check") // creates the queue's directories
	return p
}

const mainCF = `compatibility_level = 3.6
queue_directory = %[1]s/queue
data_directory = %[1]s/data
maillog_file = %[1]s/log
maillog_file_prefixes = /
inet_interfaces = loopback-only
inet_protocols = ipv4
myhostname = mta.example.net
mydestination =
mynetworks = 127.0.0.0/8
alias_maps =
multi_instance_enable = no
`

const masterCF = ` inet n - n - - smtpd
pickup unix n - n 60 1 pickup
cleanup unix n - n - 0 cleanup
qmgr unix n - n 1 1 qmgr
rewrite unix - - n - - trivial-rewrite
bounce unix - - n - 0 bounce
defer unix - - n - 0 bounce
trace unix - - n - 0 bounce
verify unix - - n - 1 verify
flush unix n - n 1000? 0 flush
proxymap unix - - n - - proxymap
smtp unix - - n - - smtp
lmtp unix - - n - - lmtp
error unix - - n - - error
retry unix - - n - - error
discard unix - - n - - discard
scache unix - - n - 1 scache
anvil unix - - n - 1 anvil
showq unix n - n - - showq
postlog unix-dgram n - n - 1 postlogd
`

func (p *Instance) must(err error) {
	p.t.Helper()
	if err != nil {
		p.t.Fatal(err)
	}
}

// Run runs a program for this instance, and returns its output.
func (p *Instance) Run(program string, args ...string) string {
	p.t.Helper()
	cmd := exec.Command(program, args...)
	cmd.Env = append(os.Environ(), "MAIL_CONFIG="+p.Dir)
	out, err := cmd.CombinedOutput()
	if err != nil {
		p.t.Fatalf("%s %q: %v\n%s", program, args, err, out)
	}
	return string(out)
}

// Start starts what "postfix start" does, so that it ends with the test, however that ends. The master loses its
// parent-death signal when it changes its user, so a shell passes that on.
func (p *Instance) Start() {
	p.t.Helper()
	program := filepath.Join(strings.TrimSpace(p.Run("postconf", "-d", "-h", "daemon_directory")), "master")
	p.master = exec.Command("sh", "-c", `trap 'kill $m' TERM; "$0" -c "$1" & m=$!; wait $m; wait $m`, program, p.Dir)
	p.master.SysProcAttr = harness.ChildAttr()
	p.must(p.master.Start())
	p.t.Cleanup(p.Stop)

	wait.NoError(p.t, limit, func() error {
		conn, err := net.Dial("tcp", p.SMTP)
		if err == nil {
			conn.Close()
		}
		return err
	})
}

// Stop ends it, and shows its log if the test has failed.
func (p *Instance) Stop() {
	if p.t.Failed() {
		log, _ := os.ReadFile(p.Log)
		p.t.Logf("Postfix:\n%s", log)
	}

	_ = p.master.Process.Signal(syscall.SIGTERM) // it may have been stopped already
	late := time.AfterFunc(limit, func() { _ = p.master.Process.Kill() })
	_ = p.master.Wait() // its status only names the signal
	if !late.Stop() {
		p.t.Error("Postfix did not end and was killed")
	}
}
