//go:build cyrus || sim

package operations

import (
	"context"
	"net"
	"time"

	"murder/test/cyrus"
)

// platform is what a site runs on: real processes, or a simulation.
type platform interface {
	// create starts the cluster, and sets the site's cluster, network and servers. It does not start Cyrus.
	create(s *site)
	// install creates the host of a Cyrus server, with its agent if the site has agents.
	install(s *site, n *server)
	startServers()
	// dial connects a client.
	dial(addr string) (net.Conn, error)
	murderctl(ctx context.Context, node string, args []string) (out, messages string, ok bool)
	sysctl(host, setting string)
	// dir is for files that the operator saves.
	dir() string
	dataDir(node string) string
	stallClient(s *site, user *person)
	logs(lines int) string
	// watchLogs sends the node's ID for each new line with a text in a coordinator's log, until ctx ends.
	watchLogs(ctx context.Context, text string) <-chan string
	close()
}

// nodes are the cluster's processes, by ID.
type nodes interface {
	Nodes() []string
	Addr(id, service string) string
	Kill(id string) error
	Launch(id string) error
	AwaitReady(ctx context.Context, id string) error
	Start(id string) error // Launch and AwaitReady
	Pause(id string) error
	Resume(id string) error
}

// links are the network between separate hosts.
type links interface {
	PowerOff(host string)
	PowerOn(host string) error
	Cut(host string, others ...string)
	CutOneWay(from string, others ...string)
	Reconnect(host string)
	DelayGreetings(host string, delay time.Duration)
}

// machine is a Cyrus server with its disk.
type machine interface {
	Running() bool
	Start() error
	Kill()
	Pause() error
	Resume() error

	// setConf writes imapd.conf, and has Cyrus reload it if that is up.
	setConf(lines []string, up bool)
	exec(limit time.Duration, program string, args ...string) error
	startSyncClient() (stop func())
	// endLMTP ends the running lmtpds.
	endLMTP(hung bool)

	// files returns, by message, the directory of each of its files.
	files() map[string][]string
	hasSyncLog() bool
	removeSyncLog()
	saveDisk() (restore func())
	erase()
	eraseSpool()
	setSpool(cyrus.SpoolState)
	// eraseList removes the list of mailboxes, and keeps their files.
	eraseList()
	hangStorage() (release func())
	lockUser(user string) (release func())

	// These take Cyrus's right to write, and give it back.
	lockSyncLog()
	lockDirectory(dir string)
	unlock()
	locked() bool
}

// settings are the keys that every node has on both platforms.
func (c config) settings() []string {
	settings := []string{"reconcile.every=1h", "move.keep=" + keep.String(), "move.retry_delay=200ms"}
	if c.is("log", "debug") {
		settings = append(settings, "log.level=debug")
	}
	if !c.hasHosts() {
		settings = append(settings, "cluster.timing=wan")
	}
	if c.is("domains", "yes") {
		settings = append(settings, "namespace.virtdomains=true", "namespace.defaultdomain=rig.test")
	}
	return settings
}

// coordinatorsName has the addresses of c1, c2 and c3, always in this order.
const coordinatorsName = "coordinators.rig.test"

const agentConfig = `[mupdate]
listen = ["127.0.0.1:3905"]
[replication]
listen = ["127.0.0.1:2006"]
`
