package bench

import (
	"crypto/tls"
	"crypto/x509"
	"errors"
	"fmt"
	"math/rand/v2"
	"net/http"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"testing"
	"time"

	clusteradmin "murder/cluster/admin"
	"murder/cluster/pairs/failover"
	"murder/cluster/pairs/pairstatus"
	"murder/internal/tlsconf"
	"murder/test/cyrus"
	"murder/test/kit/harness"
	"murder/test/kit/loopback"
	"murder/test/kit/seed"
	"murder/test/kit/wait"
)

const pathPatience = 5 * time.Minute

// pathSite is the recommended setup: three coordinators, TLS, and backends with agents. be1 has the replica be2, in the default mode, prefer.
// The frontend f1 has the default settings, and f2 caches no backend connection or password.
type pathSite struct {
	*testing.B // of the current row
	scale      int
	rand       *rand.Rand
	pathUsers

	dir       string
	cert, key string // of all servers
	tls       *tls.Config
	net       *loopback.Net
	cluster   *harness.Cluster
	admin     *clusteradmin.Client
	rig       *cyrus.Rig
	backend   *cyrus.Node
	other     *cyrus.Node // a backend without a replica

	started bool
	done    map[string]bool
	peers   map[string][]side // by service
	barrier *pathClient       // the reader's session for awaitReplica
	http    *http.Transport
	email   string         // the JMAP ID of a message, quoted
	cookies []*http.Cookie // of the console
	undo    []func()
}

// use starts the site for the first row.
func (s *pathSite) use(b *testing.B) {
	s.B = b
	if s.started {
		return
	}
	if s.rand != nil {
		b.Skip("the site has not started")
	}

	s.rand, s.done, s.peers = seed.From(*pathSeed), map[string]bool{}, map[string][]side{}
	took := timed(func() {
		s.nameUsers()
		s.createCertificate()
		s.startCluster()
		s.startBackends()
		s.populate()
		s.awaitProtected()
		s.check(s.cluster.AwaitBackends(s.Context()))
		s.awaitBacklog()
	})
	fmt.Printf("# the site has started in %v\n", took.Round(time.Second))
	s.started = true
}

// sized scales a number of the small site.
func (s *pathSite) sized(small int) int { return small * s.scale * *pathPercent / 100 }

func (s *pathSite) check(err error) {
	s.Helper()
	if err != nil {
		s.Fatal(err)
	}
}

// once runs a preparation that several rows need.
func (s *pathSite) once(name string, prepare func()) {
	if !s.done[name] {
		prepare()
		s.done[name] = true
	}
}

func (s *pathSite) close() {
	for _, undo := range slices.Backward(s.undo) {
		undo()
	}
}

func (s *pathSite) createCertificate() {
	var err error
	s.net, err = loopback.Claim()
	s.check(err)
	s.dir, err = os.MkdirTemp("", "paths")
	s.check(err)
	s.undo = append(s.undo, func() { s.net.Release(); os.RemoveAll(s.dir) })

	const name = "mail.rig.test"
	s.cert, s.key = filepath.Join(s.dir, "cert.pem"), filepath.Join(s.dir, "key.pem")
	s.check(tlsconf.WriteSelfSigned(s.cert, s.key, name, s.net.Host(11), s.net.Host(12), s.net.Host(13)))
	s.check(errors.Join(os.Chmod(s.dir, 0o755), os.Chmod(s.key, 0o644)))

	pem, err := os.ReadFile(s.cert)
	s.check(err)
	// All sides get the same handshake. By default, Cyrus has only this curve (tls_eccurve).
	s.tls = &tls.Config{ServerName: name, RootCAs: x509.NewCertPool(), CurvePreferences: []tls.CurveID{tls.CurveP256}}
	s.tls.RootCAs.AppendCertsFromPEM(pem)
}

func (s *pathSite) cyrusOptions(users []string) cyrus.Options {
	return cyrus.Options{Net: s.net, Backends: 3, Unix: true, HTTP: true, NoPush: true, Users: users,
		Conf: map[string][]string{"": {"tls_server_cert: " + s.cert, "tls_server_key: " + s.key}}}
}

// frontend returns an address of f1.
func (s *pathSite) frontend(port int) string { return fmt.Sprint(s.net.Host(21), ":", port) }

func (s *pathSite) startCluster() {
	args, err := cyrus.ClusterArgs(s.cyrusOptions(slices.Concat(s.logins(), s.users)))
	s.check(err)
	for _, setting := range []string{
		"tls.cert_file=" + s.cert, "tls.key_file=" + s.key, "replication.allow_plaintext=false",
		"backends.default.tls=starttls", "backends.default.verify=ca", "backends.default.ca_file=" + s.cert,
		fmt.Sprintf("f1/pop3.listen_tls=[%q]", s.frontend(995)), fmt.Sprintf("f1/http.listen_tls=[%q]", s.frontend(443)),
		fmt.Sprintf("f1/smtp_auth.socket=%q", filepath.Join(s.dir, murderSide)),
		"f2/imap.warm_for=0s", `f2/users.remember="0s"`,
	} {
		args = append(args, "--set", setting)
	}

	s.cluster, err = harness.New(harness.Options{Net: s.net, Frontends: 2, Args: args})
	s.check(err)
	s.undo = append(s.undo, func() {
		for _, id := range s.cluster.Nodes() {
			_ = s.cluster.Kill(id) // an orderly stop would wait for jobs
		}
		_ = s.cluster.Close()
	})
	s.cluster.ToolTimeout = pathPatience

	// Each node restarts in a session of its own, and so gets the same share of the CPUs as a Cyrus server or a peer (sched(7), autogroup).
	s.cluster.Spawn = func(_ string, cmd *exec.Cmd) error {
		cmd.SysProcAttr.Setpgid, cmd.SysProcAttr.Setsid = false, true
		return cmd.Start()
	}
	for _, id := range s.cluster.Nodes() {
		s.check(s.cluster.Kill(id))
	}
	s.check(s.cluster.StartAll(s.cluster.Nodes()))

	s.admin, err = s.cluster.Admin("c1")
	s.check(err)
	s.undo = append(s.undo, s.admin.Close)
}

var (
	printedOption = regexp.MustCompile(`(?m)^(mupdate_\w+|\w+_timeout): .*`)
	printedFiles  = regexp.MustCompile(`(?s)# imapd.conf\n(.*)# cyrus.conf\n(.*\}\n)`)
)

// startBackends configures the servers with the lines that murderctl prints.
func (s *pathSite) startBackends() {
	var err error
	s.rig, err = cyrus.New(s.cyrusOptions(s.logins()))
	s.check(err)
	s.undo = append(s.undo, s.rig.Close)
	replica := s.rig.Node("be2")
	s.backend, s.other = s.rig.Node("be1"), s.rig.Node("be3")
	for _, n := range s.rig.Backends() {
		s.addAgent(n)
	}

	files := printedFiles.FindStringSubmatch(s.murderctl("backend", "replica", "set", s.backend.Server, "--on", replica.Server))
	if files == nil {
		s.Fatal("backend replica set has printed no configuration")
	}
	s.check(s.backend.Extend(files[1]+"sync_host: "+agentHost(s.backend)+"\n", files[2]+peerServices()))
	s.check(replica.Extend(files[1]+"sync_host: "+agentHost(replica)+"\n", files[2]))

	s.check(s.rig.StartAll())
	for _, n := range s.rig.Backends() {
		wait.NoError(s, pathPatience, func() error {
			_, err := n.Exec("ctl_mboxlist", "-m") // a registered backend gets users after its first login
			return err
		})
	}
}

// agentHost differs by server, because they share one loopback interface.
func agentHost(n *cyrus.Node) string { return "127.0.0." + n.Host[strings.LastIndex(n.Host, ".")+1:] }

func (s *pathSite) addAgent(n *cyrus.Node) {
	s.check(n.RunSyncWatch(s.cluster, n.Name))
	listeners := fmt.Sprintf("[mupdate]\nlisten = ['%[1]s:3905']\n[replication]\nlisten = ['%[1]s:2006']\n", agentHost(n))
	s.check(s.cluster.Join(s.Context(), n.Name, "agent", n.Host, listeners))

	var printed clusteradmin.BackendCredentials
	s.check(s.cluster.MurderctlJSON(s.Context(), "c1", &printed, "backend", "add", n.Server, "--host", n.Host, "--mupdate-server", "127.0.0.1"))
	s.check(n.Configure(append(printedOption.FindAllString(printed.ImapdConf, -1), "mupdate_server: "+agentHost(n))...))
}

func (s *pathSite) murderctl(args ...string) string {
	s.Helper()
	out, err := s.cluster.Murderctl(s.Context(), "c1", args...)
	if err != nil {
		s.Fatalf("%v\n%.2000s", err, out)
	}
	return string(out)
}

// pair returns the status of the pair's active server.
func (s *pathSite) pair() pairstatus.Status {
	list, err := failover.ListPairs.Do(s.Context(), s.admin)
	s.check(err)
	for _, status := range list {
		if status.State == pairstatus.StateActive {
			return status
		}
	}
	return pairstatus.Status{}
}

func (s *pathSite) awaitProtected() {
	wait.NoError(s, pathPatience, func() error {
		if pair := s.pair(); !pair.Protected {
			return fmt.Errorf("the pair is not protected: %s", pair.UnprotectedReason)
		}
		return nil
	})
}

// awaitReplica returns when the replica has the reader's changes, because a write through a frontend waits for that.
func (s *pathSite) awaitReplica() {
	if s.barrier == nil {
		s.barrier = s.login(side{murderSide, s.cluster.Addr("f2", "imaps")}, s.reader)
	}
	s.serial++
	s.check(s.barrier.SetDeadline(time.Now().Add(pathPatience)))
	s.barrier.do(fmt.Sprintf(`SETMETADATA INBOX (/shared/comment "%d")`, s.serial))
}

// awaitBacklog returns when no user's changes are queued. That takes up to a second, even if there are none.
func (s *pathSite) awaitBacklog() {
	s.awaitReplica()
	wait.Until(s, pathPatience, "empty sync logs", func() bool {
		lanes, err := filepath.Glob(s.backend.Dir() + "/conf/sync/*/log")
		s.check(err)
		return !slices.ContainsFunc(append(lanes, s.backend.Dir()+"/conf/sync/log"), func(name string) bool {
			info, err := os.Stat(name)
			return err == nil && info.Size() > 0
		})
	})
}
