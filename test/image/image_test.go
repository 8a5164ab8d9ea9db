package image

import (
	"crypto/tls"
	"encoding/json"
	"errors"
	"fmt"
	"net"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"strings"
	"testing"
	"time"

	"murder/internal/config"
	"murder/internal/tlsconf"
	"murder/test/kit/imapline"
	"murder/test/kit/lmtpline"
)

const (
	patience = 90 * time.Second
	pause    = 200 * time.Millisecond // between two questions to Docker or the node
	password = "labpass"
)

// site is one node and a small backend, each in a container, on a network and a volume of their own.
type site struct {
	t      *testing.T
	image  string
	name   string // of the network and the volume, and what the containers' names begin with
	folder string // /etc/murder
}

func newSite(t *testing.T) *site {
	image := os.Getenv("MURDER_IMAGE")
	if image == "" {
		t.Skip("MURDER_IMAGE names no image: make test-image")
	}
	s := &site{t: t, image: image, name: fmt.Sprintf("murder-test-%d-%d", os.Getpid(), time.Now().UnixNano()%1e6), folder: t.TempDir()}
	s.docker("network", "create", s.name)
	t.Cleanup(func() { s.docker("network", "rm", s.name) })
	s.docker("volume", "create", s.name)
	t.Cleanup(func() { s.docker("volume", "rm", s.name) })
	s.configure()
	return s
}

// try runs docker and returns what it says.
func (s *site) try(args ...string) (string, error) {
	out, err := exec.Command("docker", args...).CombinedOutput()
	if err != nil {
		err = fmt.Errorf("docker %q: %w: %s", args, err, out)
	}
	return strings.TrimSpace(string(out)), err
}

func (s *site) docker(args ...string) string {
	s.t.Helper()
	out, err := s.try(args...)
	if err != nil {
		s.t.Fatal(err)
	}
	return out
}

// configure writes what the containers read, for everybody: the node is not root.
func (s *site) configure() {
	subnet := s.docker("network", "inspect", "--format", "{{(index .IPAM.Config 0).Subnet}}", s.name)
	const secret = "/etc/murder/secret"
	c := config.Default(config.Both)
	c.Node.ID, c.Cluster.Voters = "n1", 1
	c.TLS.CertFile, c.TLS.KeyFile, c.Users.File = "/etc/murder/cert.pem", "/etc/murder/key.pem", "/etc/murder/users"
	c.Namespace.Alt, c.Namespace.UnixHierarchy = false, false // like the small backend
	c.MUPDATE.AllowPlaintext = true
	c.MUPDATE.Identities = map[string]config.Identity{"be1": {Role: "backend", PasswordFile: secret, Servers: []string{"be1"}}}
	c.LMTP.Listen, c.LMTP.TrustedNetworks = []string{":24"}, []string{subnet}
	c.Backends.Default.Authname, c.Backends.Default.PasswordFile = "murder", secret
	c.Backends.Default.TLS, c.Backends.Default.Verify, c.Backends.Default.AllowPlaintext = "none", "none", true
	c.Backends.Servers = map[string]config.Backend{"be1": {Host: s.name + "-be1", IMAP: 1143, LMTP: 2003}}
	var toml strings.Builder
	if err := c.Dump(&toml, true, true); err != nil {
		s.t.Fatal(err)
	}
	backend, err := json.Marshal(map[string]any{
		"name": "be1", "imap": ":1143", "lmtp": ":2003", "mupdate": []string{s.name + "-n1:3905"}, "login": map[string]string{"name": "be1", "password": password},
		"admins": map[string]string{"murder": password, "cyrus": password}, "users": map[string]string{"u1": password}, "dot": true, "log_level": "info",
	})
	if err != nil {
		s.t.Fatal(err)
	}
	for name, text := range map[string]string{
		"murderd.toml": toml.String(), "backend.json": string(backend), "secret": password + "\n", "users": "u1:{PLAIN}" + password + "\ncyrus:{PLAIN}" + password + ":@admin\n",
	} {
		if err := os.WriteFile(filepath.Join(s.folder, name), []byte(text), 0o644); err != nil {
			s.t.Fatal(err)
		}
	}
	if err := tlsconf.WriteSelfSigned(filepath.Join(s.folder, "cert.pem"), filepath.Join(s.folder, "key.pem"), "n1"); err != nil {
		s.t.Fatal(err)
	}
	for _, path := range []string{s.folder, filepath.Join(s.folder, "key.pem")} {
		if err := os.Chmod(path, 0o755); err != nil {
			s.t.Fatal(err)
		}
	}
}

// hardened are the flags that docs/guides/containers.md has: nothing but the volume and memory can be written.
var hardened = []string{"--read-only", "--cap-drop", "ALL", "--security-opt", "no-new-privileges", "--tmpfs", "/run/murder", "--tmpfs", "/tmp"}

// run starts a container, which the test removes.
func (s *site) run(name string, flags []string, command ...string) {
	s.t.Helper()
	name = s.name + "-" + name
	args := append([]string{"run", "-d", "--name", name, "--network", s.name, "-v", s.folder + ":/etc/murder:ro"}, flags...)
	s.docker(append(append(args, s.image), command...)...)
	s.t.Cleanup(func() {
		if s.t.Failed() {
			log, err := s.try("logs", "--tail", "30", name)
			s.t.Logf("== %s: %v\n%s", name, err, log)
		}
		s.docker("rm", "-f", name)
	})
}

// runNode starts the node on the volume.
func (s *site) runNode(name string, flags ...string) {
	s.t.Helper()
	s.run(name, append(flags, "-v", s.name+":/var/lib/murder", "--hostname", "n1", "--network-alias", s.name+"-n1"))
}

// await asks a container until it says what is wanted.
func (s *site) await(want, name string, args ...string) {
	s.t.Helper()
	args = append([]string{args[0], s.name + "-" + name}, args[1:]...)
	for end := time.Now().Add(patience); ; time.Sleep(pause) {
		out, err := s.try(args...)
		if strings.Contains(out, want) && (err == nil || args[0] == "exec") {
			return
		}
		if time.Now().After(end) {
			s.t.Fatalf("docker %q never said %q: %v %s", args, want, err, out)
		}
	}
}

func (s *site) addr(name, port string) string {
	return net.JoinHostPort(s.docker("inspect", "--format", "{{range .NetworkSettings.Networks}}{{.IPAddress}}{{end}}", s.name+"-"+name), port)
}

const murderctl = "/usr/bin/murderctl"

// found makes the cluster of one node, once the node answers.
func (s *site) found(name string) {
	s.t.Helper()
	s.initCluster(name)
	s.healthy(name)
}

// initCluster repeats "cluster init" until it succeeds: the admin socket appears some time after the container starts.
func (s *site) initCluster(name string) {
	s.t.Helper()
	s.await("next: murderctl cluster token create", name, "exec", murderctl, "cluster", "init")
}

func (s *site) healthy(name string) {
	s.t.Helper()
	s.await("=healthy", name, "inspect", "--format", "={{.State.Health.Status}}")
}

// page is docs/guides/containers.md.
func page(t *testing.T) string {
	t.Helper()
	text, err := os.ReadFile("../../docs/guides/containers.md")
	if err != nil {
		t.Fatal(err)
	}
	return string(text)
}

// With no file system but the volume and memory, and without any right, a small message and one that does not fit in
// memory arrive.
func TestImageTakesMail(t *testing.T) {
	s := newSite(t)
	if flags := strings.Join(hardened, " "); !strings.Contains(page(t), flags) {
		t.Errorf("docs/guides/containers.md does not have %s", flags)
	}
	s.runNode("n1", hardened...)
	s.found("n1")
	s.run("be1", hardened, "demo-backend", "--config", "/etc/murder/backend.json")
	s.await("msg=ready", "be1", "logs")

	c, err := imapline.DialTLS(s.addr("n1", "993"), &tls.Config{InsecureSkipVerify: true}) // its certificate was made a moment ago
	if err != nil {
		t.Fatal(err)
	}
	defer c.Close()
	for end := time.Now().Add(patience); ; time.Sleep(pause) { // until the node has seen that there is a backend
		if _, err = c.OK("LOGIN cyrus %s", password); err == nil {
			break
		}
		if time.Now().After(end) {
			t.Fatal(err)
		}
	}
	if _, err := c.OK("CREATE user.u1"); err != nil {
		t.Fatal(err)
	}
	mta, err := lmtpline.Dial(s.addr("n1", "24"))
	if err != nil {
		t.Fatal(err)
	}
	defer mta.Close()
	for i, size := range []int{1 << 10, 31 << 20} {
		line := strings.Repeat("x", 78) + "\r\n"
		body := strings.Repeat(line, size/len(line))
		replies, err := mta.Deliver("Subject: image\r\n\r\n"+body, "u1")
		if err != nil || replies[0].Code != 250 {
			t.Fatalf("%d octets: %v %v", size, replies, err)
		}
		if _, err := c.OK("SELECT user.u1"); err != nil {
			t.Fatal(err)
		}
		r, err := c.OK("FETCH %d BODY.PEEK[TEXT]", i+1)
		if err != nil || len(r.Lines) != 1 || !strings.Contains(r.Lines[0], body) {
			t.Errorf("%d octets were delivered, and not read again: %v", size, err)
		}
	}
}

// A node without a place for messages says so, to Docker too.
func TestImageWithoutFolder(t *testing.T) {
	s := newSite(t)
	s.runNode("n1", "--read-only", "--tmpfs", "/run/murder")
	s.initCluster("n1")
	s.await("read-only file system", "n1", "exec", murderctl, "doctor")
	if out, err := s.try("exec", s.name+"-n1", murderctl, "wait", "--for", "ready", "--timeout", "1s"); err == nil || !strings.Contains(out, "folder for messages") {
		t.Errorf("ready: %v %s", err, out)
	}
}

// A volume that root wrote is opened after the step that docs/guides/containers.md names. MURDER_IMAGE_BEFORE is an image that ran
// as root; without it the present one does.
func TestImageOpensVolumeOfRoot(t *testing.T) {
	s := newSite(t)
	present := s.image
	if before := os.Getenv("MURDER_IMAGE_BEFORE"); before != "" {
		s.image = before
	}
	s.runNode("before", "--user", "0:0", "--tmpfs", "/tmp")
	s.initCluster("before")
	s.await("", "before", "exec", murderctl, "wait")
	cluster := s.docker("exec", s.name+"-before", murderctl, "cluster", "status", "-o", "json")
	s.docker("stop", s.name+"-before")

	s.image = present
	s.runNode("refused", hardened...)
	s.await("docs/guides/containers.md", "refused", "logs")

	step := regexp.MustCompile(`(?m)^    (chown .*)$`).FindStringSubmatch(page(t))
	if step == nil {
		t.Fatal("docs/guides/containers.md names no step")
	}
	if out, err := exec.Command("sh", "-c", strings.ReplaceAll(step[1], " murder)", " "+s.name+")")).CombinedOutput(); err != nil {
		t.Fatalf("%s: %v: %s", step[1], err, out)
	}
	s.runNode("after", hardened...)
	s.healthy("after")
	var was, is struct {
		ID string `json:"cluster_id"`
	}
	err := errors.Join(json.Unmarshal([]byte(cluster), &was),
		json.Unmarshal([]byte(s.docker("exec", s.name+"-after", murderctl, "cluster", "status", "-o", "json")), &is))
	if err != nil || was.ID == "" || was != is {
		t.Errorf("cluster %q became %q: %v", was.ID, is.ID, err)
	}
}
