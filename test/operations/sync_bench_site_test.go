//go:build cyrus

package operations

import (
	"context"
	"flag"
	"fmt"
	"io/fs"
	"net"
	"os/exec"
	"path/filepath"
	"regexp"
	"strings"
	"time"

	"golang.org/x/sync/errgroup"

	"murder/cluster/admin"
	"murder/test/cyrus"
	"murder/test/kit/hosts"
	"murder/test/kit/imapline"
)

var hostDisk = flag.Bool("sync.hostdisk", false, "BenchmarkSync: keep Cyrus's data in the temporary directory, not on loop devices")

const busyClients = 20

// benchPair is a backend with its replica.
type benchPair struct {
	name             string // its users are this with a number
	backend, replica *cyrus.Node
	users            int // created so far
	stored           int // acknowledged messages
}

func (p *benchPair) user(i int) string { return fmt.Sprint(p.name, i) }

// benchSite has a pair that is set up as murderctl says, and one with Cyrus's own synchronous replication. They share the cluster.
type benchSite struct {
	*site
	*realPlatform
	ours, baseline *benchPair
}

// start gives each node and server a host, with a delay between them. Without a delay, all share the kernel's loopback.
func (s *benchSite) start(delay time.Duration) {
	var err error
	s.net, err = hosts.Subnet()
	must(err)
	s.ours, s.baseline = &benchPair{name: "ours"}, &benchPair{name: "baseline"}
	o := cyrus.Options{Net: s.net, Backends: 4, NoPush: true}
	for i := range busyClients {
		o.Users = append(o.Users, s.ours.user(i), s.baseline.user(i))
	}

	s.startCluster(s.config, &o)
	s.site.cluster, o.Users = s.realPlatform.cluster, []string{}
	if delay > 0 {
		s.moveToHosts(&o)
	}
	s.rig, err = cyrus.New(o)
	must(err)
	s.ours.backend, s.ours.replica = s.rig.Node("be1"), s.rig.Node("be3")
	s.baseline.backend, s.baseline.replica = s.rig.Node("be2"), s.rig.Node("be4")
	s.configureServers()

	s.startServers()
	for _, n := range []*cyrus.Node{s.ours.backend, s.ours.replica, s.baseline.backend} {
		_, err := n.Exec("ctl_mboxlist", "-m") // a registered backend gets users after its first login
		must(err)
	}
	must(s.realPlatform.cluster.AwaitBackends(context.Background()))
	s.setMode("require") // with prefer, a slow barrier would raise the rate

	if delay > 0 {
		s.realPlatform.network.SetDefault(hosts.Link{Delay: delay})
		s.realPlatform.network.SetLinks(hosts.Link{Delay: delay}, hosts.Clients, "f2") // for roundTrips
	}
}

func (s *benchSite) configureServers() {
	for _, n := range s.rig.Backends() {
		if network := s.realPlatform.network; network != nil {
			must(network.Add(n.Name, n.Host))
		}
		if !*hostDisk {
			mountDisk(n)
		}
	}

	s.addAgent(s.baseline.backend)
	// It has no rolling sync_client, which would only repeat the work.
	must(s.baseline.backend.Extend(fmt.Sprintf("sync_log: yes\nsync_rightnow_channel: \"\"\nsync_host: %s\nsync_port: %d\n"+
		"sync_try_imap: no\nsync_authname: cyrus\nsync_password: %s\n", s.baseline.replica.Host, cyrus.SyncPort, password), ""))

	servers := []*cyrus.Node{s.ours.backend, s.ours.replica}
	for _, n := range servers {
		s.addAgent(n)
	}
	printed, messages, _ := s.site.murderctl("backend", "replica", "set", servers[0].Server, "--on", servers[1].Server)
	files := regexp.MustCompile(`(?s)# imapd.conf\n(.*)# cyrus.conf\n(.*\}\n)`).FindStringSubmatch(printed)
	if files == nil {
		fail(brokenTest, messages)
	}
	for _, n := range servers {
		must(n.Extend(files[1]+"sync_host: "+agentHost(n)+"\n", files[2]))
	}
}

// agentHost differs by server, because they may share one loopback interface.
func agentHost(n *cyrus.Node) string { return "127.0.0." + n.Host[strings.LastIndex(n.Host, ".")+1:] }

func (s *benchSite) addAgent(n *cyrus.Node) {
	cluster := s.realPlatform.cluster
	must(n.RunSyncWatch(cluster, n.Name))
	must(cluster.Join(context.Background(), n.Name, "agent", n.Host, strings.ReplaceAll(agentConfig, "127.0.0.1", agentHost(n))))

	printed, err := query[admin.BackendCredentials](s.site, "backend", "add", n.Server, "--host", n.Host, "--mupdate-server", "127.0.0.1")
	must(err)
	must(n.Configure(append(mupdateOption.FindAllString(printed.ImapdConf, -1), "mupdate_server: "+agentHost(n))...))
}

// mountDisk gives a server one ext4 file system with a journal. On the machine's own, mail might have to wait for a flush.
func mountDisk(n *cyrus.Node) {
	const script = `truncate -s 16G "$1.img"; mkfs.ext4 -q -i 8192 -E lazy_journal_init=1 -d "$1" "$1.img"
		mount -o loop,noinit_itable "$1.img" "$1"; chown cyrus "$1"`
	if out, err := exec.Command("sh", "-ec", script, "sh", n.Dir()).CombinedOutput(); err != nil {
		fail(brokenTest, fmt.Sprintf("creating the disk of %s: %v: %s", n.Name, err, out))
	}
}

func (s *benchSite) close() {
	if s.rig != nil {
		for _, n := range s.rig.Backends() {
			n.Kill()
			_ = exec.Command("umount", "--lazy", n.Dir()).Run() // it may have no disk of its own
		}
	}
	s.realPlatform.close()
}

func (s *benchSite) setMode(mode string) {
	n := &server{Name: s.ours.backend.Name, Server: s.ours.backend.Server}
	if !await(finalLimit, func() bool { return s.operate("backend", "replica", "sync", n.Server, mode) }) {
		fail(brokenTest, "cannot set the mode "+mode)
	}
	if mode != "off" {
		s.awaitProtected(n)
	}
}

// addUsers brings both pairs to a number of users.
func (s *benchSite) addUsers(count int) {
	const sessions = 4

	var creating errgroup.Group
	for _, p := range []*benchPair{s.ours, s.baseline} {
		for first := p.users; first < min(count, p.users+sessions); first++ {
			creating.Go(func() error {
				c, err := p.backend.IMAP("cyrus")
				if err != nil {
					return err
				}
				defer c.Close()
				for i := first; i < count && err == nil; i += sessions {
					_, err = c.OK("CREATE user.%s default", p.user(i))
				}
				return err
			})
		}
		p.users = max(p.users, count)
	}
	must(creating.Wait())

	for _, p := range []*benchPair{s.ours, s.baseline} {
		c, err := imapline.Login(p.replica.Addr(cyrus.IMAPPort), "cyrus", password)
		must(err)
		defer c.Close()
		if !await(finalLimit, func() bool { names, _ := c.List("user." + p.name + "%"); return len(names) >= count }) {
			fail(stopped, p.replica.Name+" does not get the users")
		}
	}
}

// dialAsClient uses the address that the frontends trust, also on loopback.
func (s *benchSite) dialAsClient(addr string) (net.Conn, error) {
	return (&net.Dialer{LocalAddr: &net.TCPAddr{IP: net.ParseIP(s.net.Host(254))}, Timeout: imapline.Timeout}).Dial("tcp", addr)
}

// awaitReplica returns how long the replica has lacked acknowledged mail.
func (p *benchPair) awaitReplica() (waited time.Duration) {
	began := time.Now()
	complete := await(stuckLimit, func() bool {
		waited = time.Since(began)
		files := 0
		_ = filepath.WalkDir(p.replica.Dir()+"/spool/uuid", func(path string, _ fs.DirEntry, _ error) error {
			if messageFile.MatchString(path) {
				files++
			}
			return nil
		})
		return files >= p.stored
	})
	if !complete {
		fail(stopped, p.replica.Name+" lacks acknowledged mail")
	}
	return waited
}
