package process

import (
	"bufio"
	"bytes"
	"context"
	"errors"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"syscall"
	"testing"
	"time"

	"murder/test/kit/harness"
	"murder/test/kit/manual"
)

// expect runs murderctl on a node, checks its exit code and a phrase in its output, and returns its standard output.
func (f *fleet) expect(ctx context.Context, id string, code int, phrase, command string) string {
	f.t.Helper()
	cmd := exec.CommandContext(ctx, filepath.Join(filepath.Dir(binary(f.t)), "murderctl"), append(strings.Fields(command), "--addr", f.socket(id))...)
	var stderr bytes.Buffer
	cmd.Stderr = &stderr
	out, err := cmd.Output()
	if cmd.ProcessState.ExitCode() != code || !strings.Contains(string(out)+stderr.String(), phrase) {
		f.t.Fatalf("%s on %s: %v, want exit code %d and %q:\n%s%s", command, id, err, code, phrase, out, &stderr)
	}
	return string(out)
}

func (f *fleet) write(path, text string) string {
	f.t.Helper()
	path = filepath.Join(f.dir, path)
	if err := errors.Join(os.MkdirAll(filepath.Dir(path), 0o700), os.WriteFile(path, []byte(text), 0o600)); err != nil {
		f.t.Fatal(err)
	}
	return path
}

// wipe kills a node, and deletes its data and what the manual's script wrote.
func (f *fleet) wipe(id string) {
	f.t.Helper()
	f.stop(id, syscall.SIGKILL)
	if err := errors.Join(os.RemoveAll(filepath.Join(f.dir, id)), os.RemoveAll(filepath.Join(f.dir, "etc", id))); err != nil {
		f.t.Fatal(err)
	}
}

// install starts a node and waits for its admin socket.
func (f *fleet) install(ctx context.Context, id, role string, host int) {
	f.t.Helper()
	f.start(id, role, host)
	await(f.t, ctx, id+" responds", func() error {
		_, err := f.status(ctx, id)
		return err
	})
}

// joinCommand creates a token on a coordinator.
func (f *fleet) joinCommand(ctx context.Context, id, role string) string {
	f.t.Helper()
	token := f.expect(ctx, id, 0, "", "cluster token create --uses 9 --role "+role)
	return "cluster join --timeout 1m --token-file " + f.write(role+".token", token)
}

// newTokenFleet creates the cluster "mail" of three coordinators, without bootstrap secrets.
func newTokenFleet(t *testing.T) (*fleet, context.Context) {
	f := newFleet(t)
	f.moved = true
	ctx, cancel := context.WithTimeout(t.Context(), 2*time.Minute)
	t.Cleanup(cancel)
	for i, id := range []string{"c1", "c2", "c3"} {
		f.install(ctx, id, "coordinator", i+1)
	}

	f.expect(ctx, "c1", 0, "next:", "cluster init --id mail --timeout 1m")
	join := f.joinCommand(ctx, "c1", "coordinator")
	f.expect(ctx, "c2", 0, "joined", join)
	f.expect(ctx, "c3", 0, "joined", join)
	f.whole(ctx, "c2", 3)
	f.whole(ctx, "c3", 3)
	return f, ctx
}

func TestRepeatedInstallation(t *testing.T) {
	t.Parallel()
	f, ctx := newTokenFleet(t)
	f.expect(ctx, "c1", 0, "nothing to do", "cluster init --id mail")
	f.expect(ctx, "c2", 0, "nothing to do", "cluster init --if-not-exists")
	f.expect(ctx, "c1", 1, "already a member", "cluster init")
	f.expect(ctx, "c1", 1, "already a member", "cluster init --id other --if-not-exists")
	f.expect(ctx, "c1", 1, "not a member", "node remove f9 --yes")
	f.expect(ctx, "c2", 0, "nothing to do", "node remove f9 --yes --if-exists")
	add := "backend add " + f.at.Host(41)
	f.expect(ctx, "c1", 0, "mupdate_password", add+" --if-not-exists")
	f.expect(ctx, "c1", 0, `"unchanged"`, add+" --if-not-exists -o json")
	f.expect(ctx, "c1", 1, "registered already", add)
	join := f.joinCommand(ctx, "c1", "coordinator")

	f.wipe("c1")
	f.install(ctx, "c1", "coordinator", 1)
	f.expect(ctx, "c1", 1, "not a member", "node remove c2 --yes --if-exists")
	f.expect(ctx, "c1", 1, "a cluster already exists", "cluster init --id mail")
	for _, id := range []string{"mail", "other"} {
		f.expect(ctx, "c1", 0, "next:", "cluster init --force --id "+id)
		if out := f.expect(ctx, "c2", 1, "bounces", "doctor"); strings.Contains(out, "not affected") {
			t.Errorf("doctor plays down a second cluster:\n%s", out)
		}
		f.wipe("c1")
		f.install(ctx, "c1", "coordinator", 1)
	}
	f.expect(ctx, "c1", 0, "joined", join)
	f.whole(ctx, "c1", 3)

	f.stop("c2", syscall.SIGKILL)
	f.stop("c3", syscall.SIGKILL)
	f.install(ctx, "c4", "coordinator", 4)
	f.expect(ctx, "c4", 1, "timed out after 3s without progress", join+" --timeout 3s")
}

func TestReusedAndSwappedAddresses(t *testing.T) {
	t.Parallel()
	f, ctx := newTokenFleet(t)
	join := f.joinCommand(ctx, "c1", "agent")
	add := func(id string, host int) {
		f.install(ctx, id, "agent", host)
		f.expect(ctx, id, 0, "joined", join)
	}
	add("a1", 11)
	f.stop("a1", syscall.SIGTERM)
	add("a2", 11)
	f.whole(ctx, "c1", 4)

	f.stop("a2", syscall.SIGTERM)
	f.stop("c3", syscall.SIGTERM)
	f.start("a2", "agent", 3)
	f.start("c3", "coordinator", 11)
	add("a3", 12)
	await(t, ctx, "Raft has the swapped addresses", func() error {
		for _, n := range f.whole(ctx, "c1", 5).Nodes {
			if n.Error != "" || n.MovedFrom != "" {
				return fmt.Errorf("%s moved from %q: %s", n.ID, n.MovedFrom, n.Error)
			}
		}
		return nil
	})
	f.expect(ctx, "c1", 0, "are equal", "cluster verify --timeout 1m")
}

type provisionedHost struct {
	id, role string
	number   int
	backend  string
}

// provision runs the manual's script on some hosts at once, with the test's paths and addresses. The test stands in for systemd.
func (f *fleet) provision(ctx context.Context, script string, hosts ...provisionedHost) {
	f.t.Helper()
	var running []*exec.Cmd
	for _, h := range hosts {
		etc := f.prepareHost(h)
		text := strings.NewReplacer("/etc/murder", etc, "/usr/share/doc/murder/deploy/examples", etc, "systemctl ", "echo systemctl ",
			"c1.example.org", f.at.Host(1), "c2.example.org", f.at.Host(2), "c3.example.org", f.at.Host(3),
		).Replace(script)
		cmd := exec.CommandContext(ctx, "sh", append([]string{"-c", text, "provision", h.role}, strings.Fields(h.backend)...)...)
		cmd.Env = append(os.Environ(), "MURDER_ADMIN="+f.socket(h.id), "PATH="+filepath.Dir(binary(f.t))+":"+os.Getenv("PATH"))
		cmd.Stderr, cmd.SysProcAttr = new(bytes.Buffer), harness.ChildAttr()
		cmd.Cancel = func() error { return syscall.Kill(-cmd.Process.Pid, syscall.SIGKILL) }
		stdout, err := cmd.StdoutPipe()
		if err := errors.Join(err, cmd.Start()); err != nil {
			f.t.Fatal(err)
		}
		running = append(running, cmd)

		for lines := bufio.NewScanner(stdout); f.run[h.id] == nil && lines.Scan(); {
			if lines.Text() == "systemctl enable --now murderd" {
				f.launch(h.id, filepath.Join(etc, "murderd.toml"))
			}
		}
	}

	for i, cmd := range running {
		if err := cmd.Wait(); err != nil || strings.Contains(fmt.Sprint(cmd.Stderr), "CA key") {
			f.t.Fatalf("the script on %s: %v\n%s", hosts[i].id, err, cmd.Stderr)
		}
	}
}

// prepareHost writes what the script expects to find, and returns the host's /etc/murder.
func (f *fleet) prepareHost(h provisionedHost) string {
	etc, example := "etc/"+h.id, f.config(h.id, h.role, h.number, "")
	f.write(etc+"/secrets/frontends", "the secret for frontends\n")
	switch h.role {
	case "coordinator":
		f.write(etc+"/secrets/coordinators", "the secret for coordinators\n")
	case "frontend":
		example += fmt.Sprintf("[users]\nfile = %q\n[backends.default]\nauthname = \"murder\"\npassword_file = %q\n",
			f.write(etc+"/users", "jane:{PLAIN}secret\n"), f.write(etc+"/secrets/murder", "secret\n"))
		example += fmt.Sprintf("[imap]\nlisten = [%q]\nlisten_tls = []\n[pop3]\nlisten = []\nlisten_tls = []\n"+
			"[sieve]\nlisten = []\n[lmtp]\nlisten = []\n[socketmap]\nlisten = []\n", f.at.Host(h.number)+":1143")
	}
	return filepath.Dir(f.write(etc+"/"+h.role+".toml", example))
}

func TestUnattendedScript(t *testing.T) {
	t.Parallel()
	page, err := manual.Read("../../docs/guides/ansible.md")
	if err != nil {
		t.Fatal(err)
	}
	script, err := page.Take("The script")
	if err != nil {
		t.Fatal(err)
	}
	f := newFleet(t)
	ctx, cancel := context.WithTimeout(t.Context(), 2*time.Minute)
	defer cancel()
	backend := f.at.Host(41)
	hosts := []provisionedHost{
		{"c1", "coordinator", 1, backend}, {"c2", "coordinator", 2, ""}, {"c3", "coordinator", 3, ""},
		{"a1", "agent", 11, ""}, {"f1", "frontend", 21, ""},
	}

	f.provision(ctx, script, hosts...)
	cluster := f.whole(ctx, "c1", len(hosts)).ClusterID
	f.provision(ctx, script, hosts...)
	settings, err := os.ReadFile(filepath.Join(f.dir, "etc/c1/secrets", backend+".conf"))
	if n := bytes.Count(settings, []byte("mupdate_password:")); n != 1 {
		t.Errorf("the backend has %d passwords: %v", n, err)
	}

	for _, h := range hosts {
		f.wipe(h.id)
		f.provision(ctx, script, h)
		if s := f.whole(ctx, h.id, len(hosts)); s.ClusterID != cluster {
			t.Fatalf("%s is in cluster %s, want %s", h.id, s.ClusterID, cluster)
		}
	}
	f.expect(ctx, "c1", 1, "registered already", "backend add "+backend)
	f.expect(ctx, "c1", 0, "are equal", "cluster verify --timeout 1m")
}
