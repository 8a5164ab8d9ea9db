//go:build cyrus

package install

import (
	"bytes"
	"cmp"
	"context"
	"crypto/sha256"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"runtime"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"murder/test/kit/harness"
)

// patience is the bound of everything that a machine is waited for.
const patience = 3 * time.Minute

// buildLimit bounds a build of the packages, which may start with an empty build cache.
const buildLimit = 10 * time.Minute

// currentVersion is the version that the packages of this tree get.
const currentVersion = "v9.0.0"

// parallelCPUs is how many CPUs the sites need to run together. Two sites saturate two CPUs.
const parallelCPUs = 6

// sites counts the sites of this process.
var sites atomic.Int32

// shared is what is built once for all sites.
var shared struct {
	imageOnce sync.Once
	image     sync.WaitGroup
	imageErr  error

	packageOnce sync.Once
	deb         string
}

// site is a network of machines, from which nothing else can be reached.
type site struct {
	t     *testing.T
	ctx   context.Context // ends at an interrupt, so that the machines are still removed
	name  string          // of the network, and the beginning of the containers' names
	image string
}

type machine struct {
	t    *testing.T
	ctx  context.Context
	name string // of the container
	user string // who runs the commands
}

// newSite makes the network and begins with the image, where there is none of the same recipe.
func newSite(t *testing.T) *site {
	if out, err := exec.Command("docker", "info", "--format", "{{.ServerVersion}}").CombinedOutput(); err != nil || os.Geteuid() != 0 {
		t.Skipf("machines with systemd need root and Docker: %s", out)
	}
	if runtime.NumCPU() >= parallelCPUs {
		t.Parallel()
	}

	suite := cmp.Or(os.Getenv("MURDER_DEBIAN"), "trixie")
	recipe := []byte(suite)
	for _, script := range []string{"image", "../../deploy/debian-image"} {
		text, err := os.ReadFile(script)
		if err != nil {
			t.Fatal(err)
		}
		recipe = append(recipe, text...)
	}
	s := &site{t: t, ctx: harness.Interruptible(t), name: fmt.Sprintf("murder-install-%d-%d", os.Getpid(), sites.Add(1)), image: fmt.Sprintf("murder-machine:%x", sha256.Sum256(recipe))[:28]}
	shared.imageOnce.Do(func() {
		shared.image.Go(func() {
			// An interrupted import can leave a partial image, so look for a file from the end of the archive.
			if exec.Command("docker", "run", "--rm", "--pull=never", "--network=none", s.image, "test", "-d", "/var/spool/postfix").Run() != nil {
				cmd := exec.Command("./image", s.image, suite)
				cmd.SysProcAttr = harness.ChildAttr()
				if out, err := cmd.CombinedOutput(); err != nil {
					shared.imageErr = fmt.Errorf("%w\n%s", err, out)
				}
			}
		})
	})
	s.host(patience, "docker", "network", "create", "--internal", s.name)
	t.Cleanup(func() {
		s.remove("network", "rm", s.name)
	})
	return s
}

// currentPackage returns the Debian package of this tree, built with the README's command.
func (s *site) currentPackage() string {
	s.t.Helper()
	shared.packageOnce.Do(func() {
		dist := os.Getenv("MURDER_PACKAGES")
		if dist == "" {
			dist = filepath.Join(s.checkout(), "bin", "test-packages")
			build, _, _ := strings.Cut(newGuide(s.t, "../..").take("../README.md", "Run it"), "\n")
			s.host(buildLimit, "env", "-C", s.checkout(), "VERSION="+currentVersion, "DIST="+dist, "ARCHES="+runtime.GOARCH, "sh", "-c", build)
		}
		shared.deb = one(s.t, dist+"/murder_"+currentVersion[1:]+"_*.deb")
	})
	if shared.deb == "" {
		s.t.Fatal("another test failed to build the package")
	}
	return shared.deb
}

// step logs how long a part of a test takes.
func (s *site) step(name string, do func()) {
	s.t.Helper()
	begin := time.Now()
	do()
	s.t.Logf("%5.1f s  %s", time.Since(begin).Seconds(), name)
}

// keep says that the machines shall stay behind the test, for somebody who wants to look around: MURDER_KEEP=1.
func keep() bool { return os.Getenv("MURDER_KEEP") != "" }

// remove runs a Docker command that cleans up, also after an interrupt.
func (s *site) remove(args ...string) {
	if !keep() {
		cleaner := site{t: s.t, ctx: context.Background()}
		cleaner.host(patience, "docker", args...)
	}
}

// host runs a program on this machine, and returns what it says.
func (s *site) host(limit time.Duration, name string, args ...string) string {
	s.t.Helper()
	ctx, cancel := context.WithTimeout(s.ctx, limit)
	defer cancel()
	out, err := exec.CommandContext(ctx, name, args...).CombinedOutput()
	if err != nil {
		s.t.Fatalf("%s %s: %v\n%s", name, strings.Join(args, " "), err, out)
	}
	return string(out)
}

// checkout is the root of the sources.
func (s *site) checkout() string {
	return strings.TrimSpace(s.host(patience, "git", "rev-parse", "--show-toplevel"))
}

// boot starts a machine by its name below example.org; other names can mean it, too.
func (s *site) boot(name string, aliases ...string) *machine {
	s.t.Helper()
	if shared.image.Wait(); shared.imageErr != nil {
		s.t.Fatalf("making the image of the machines: %v", shared.imageErr)
	}
	m := &machine{s.t, s.ctx, s.name + "-" + name, "root"}
	// systemd needs its own mounts, and a view of the control groups that it may write to.
	args := []string{"run", "-d", "--name", m.name, "--network", s.name, "--hostname", name + ".example.org",
		"--dns", "127.0.0.1", // or Docker tries the host's name server for a machine that is off
		"--cap-add", "SYS_ADMIN", "--security-opt", "seccomp=unconfined", "--security-opt", "apparmor=unconfined",
		"--cgroupns=private", "--tmpfs", "/run", "--tmpfs", "/run/lock", "--tmpfs", "/tmp", "--tmpfs", "/sys/fs/cgroup",
		"-e", "container=docker", "--stop-signal", "SIGRTMIN+3"}
	if strings.TrimSpace(s.host(patience, "docker", "info", "--format", "{{.CgroupDriver}}")) == "cgroupfs" {
		// In Docker's own group, all machines together would get the CPU share of one thread of a busy host.
		args = append(args, "--cgroup-parent=/")
	}
	for _, alias := range append(aliases, name) {
		args = append(args, "--network-alias", alias+".example.org")
	}
	s.t.Cleanup(func() {
		if s.t.Failed() {
			out, _ := m.shell("systemctl --failed --no-pager; journalctl -n 60 --no-pager", "")
			s.t.Logf("%s at the end:\n%s", name, out)
		}
		s.remove("rm", "-f", "-v", m.name)
	})
	s.host(patience, "docker", append(args, s.image, "/sbin/init")...)
	return m
}

// bootWithPackage returns a running machine that has this tree's package in root's home.
func (s *site) bootWithPackage(name string) *machine {
	s.t.Helper()
	m := s.boot(name)
	m.until("", "systemctl is-system-running | grep -E 'running|degraded'")
	m.copyTo(s.currentPackage())
	return m
}

// cut takes the power from machines.
func (s *site) cut(machines ...*machine) {
	s.t.Helper()
	s.host(patience, "docker", append([]string{"kill"}, names(machines)...)...)
}

// power gives it back.
func (s *site) power(machines ...*machine) {
	s.t.Helper()
	s.host(patience, "docker", append([]string{"start"}, names(machines)...)...)
}

func names(machines []*machine) (names []string) {
	for _, m := range machines {
		names = append(names, m.name)
	}
	return names
}

// try gives commands to the user's shell, which ends at the first that fails, and types what they ask for.
func (m *machine) try(commands, typed string) (string, error) {
	out, err := m.shell(commands, typed)
	m.record(commands, out)
	return out, err
}

// record logs commands and their output under "go test -v". The manual's samples come from this log.
func (m *machine) record(commands, out string) {
	if testing.Verbose() {
		m.t.Logf("%s# %s\n--- output\n%s", m.name, strings.TrimSpace(commands), out)
	}
}

func (m *machine) shell(commands, typed string) (string, error) {
	ctx, cancel := context.WithTimeout(m.ctx, patience)
	defer cancel()
	cmd := exec.CommandContext(ctx, "docker", "exec", "-i", "-u", m.user, "-w", m.home(), m.name, "bash", "-e", "-o", "pipefail", "-c", commands)
	cmd.Stdin = strings.NewReader(typed)
	var out bytes.Buffer
	cmd.Stdout, cmd.Stderr = &out, &out
	err := cmd.Run()
	return out.String(), err
}

func (m *machine) run(commands string, typed ...string) string {
	m.t.Helper()
	out, err := m.try(commands, strings.Join(typed, "\n")+"\n")
	if err != nil {
		m.t.Fatalf("%s: %v\n%s\n%s", m.name, err, commands, out)
	}
	return out
}

// until repeats commands until they succeed and say what is wanted.
func (m *machine) until(want, commands string, typed ...string) string {
	m.t.Helper()
	for begin := time.Now(); ; {
		out, err := m.shell(commands, strings.Join(typed, "\n")+"\n")
		if err == nil && strings.Contains(out, want) {
			m.record(commands, out)
			return out
		}
		if time.Since(begin) > patience || m.ctx.Err() != nil {
			m.t.Fatalf("%s has not said %q within %v: %v\n%s\n%s", m.name, want, patience, err, commands, out)
		}
		<-time.After(500 * time.Millisecond) // between two questions
	}
}

func (m *machine) home() string {
	if m.user == "root" {
		return "/root"
	}
	return "/home/" + m.user
}

// copyTo lays files into the user's home.
func (m *machine) copyTo(files ...string) {
	m.t.Helper()
	for _, file := range files {
		if out, err := exec.Command("docker", "cp", file, m.name+":"+m.home()).CombinedOutput(); err != nil {
			m.t.Fatalf("docker cp %s: %v\n%s", file, err, out)
		}
	}
}
