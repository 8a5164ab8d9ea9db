package cyrus

import (
	"cmp"
	"fmt"
	"net"
	"path/filepath"
	"slices"
	"strings"

	"murder/internal/cyrusconf"
	"murder/internal/mbox"
)

// kind is what a node is to the Murder.
type kind uint8

const (
	backend kind = iota
	frontend
	master
)

// server describes a backend to the product's source of configuration, with the rig's paths, addresses and accounts.
func (n *Node) server() cyrusconf.Server {
	o := n.rig.options
	s := cyrusconf.Server{
		Name:      n.Server,
		MUPDATE:   cyrusconf.Login{Name: cmp.Or(o.LoginOf[n.Name], o.Proxy), Password: o.Password},
		Proxy:     cyrusconf.Login{Name: o.Proxy, Password: o.Password},
		Namespace: &mbox.Namespace{Alt: o.Unix, Dot: !o.Unix},
		Listen:    cyrusconf.Listen{IMAP: n.Addr(IMAPPort), POP3: n.Addr(POP3Port), Sieve: n.Addr(SievePort), LMTP: n.Addr(LMTPPort)},
		Outgoing:  cyrusconf.Outgoing{SMTPHost: o.SMTPHost},
		Paths:     n.paths(),
	}
	if o.LeastRights {
		s.Admin = cyrusconf.Login{Name: o.Admin, Password: o.Password}
	}
	// All addresses of a rig are on loopback, but only the node's own stands for an agent. backendOptions fills in the address.
	if host, _, _ := net.SplitHostPort(n.mupdate()); host != n.Host && host != "127.0.0.1" {
		s.MUPDATEServer = "coordinators:3905"
	}
	return s
}

func (n *Node) paths() cyrusconf.Paths {
	return cyrusconf.Paths{Services: n.cyrus.programs, Tools: n.cyrus.programs, ImapdConf: n.dir + "/imapd.conf",
		Run: n.dir + "/run", Push: n.dir + "/murder-push"}
}

// program returns the path of one of the node's programs.
func (n *Node) program(name string) string {
	return filepath.Join(n.cyrus.programs, name)
}

// imapdConf returns a node's imapd.conf. A test's line replaces an earlier one for the same option, and "name:" removes it.
func (n *Node) imapdConf() string {
	role := n.murderOptions
	if n.kind == backend {
		role = n.backendOptions
	}
	conf := n.rig.options.Conf
	all := slices.Concat([]string{n.packagedOptions()}, role(), conf[""], conf[n.Name], n.conf, []string{n.moreImapd})

	var lines []string
	for line := range strings.SplitSeq(strings.Join(all, "\n"), "\n") {
		name, value, _ := strings.Cut(line, ":")
		lines = slices.DeleteFunc(lines, func(earlier string) bool { return strings.HasPrefix(earlier, name+":") })
		if value != "" {
			lines = append(lines, line)
		}
	}
	return strings.Join(lines, "\n") + "\n"
}

// packagedOptions takes the place of a package's imapd.conf: directories and accounts. The mechanisms are listed so that they
// do not depend on the host's SASL plugins.
func (n *Node) packagedOptions() string {
	return fmt.Sprintf(`syslog_prefix: %s
cyrus_user: cyrus
configdirectory: %[2]s/conf
proc_path: %[2]s/run/proc
mboxname_lockpath: %[2]s/run/lock
idlesocket: %[2]s/run/socket/idle
lmtpsocket: %[2]s/run/socket/lmtp
notifysocket: %[2]s/run/socket/notify
sievedir: %[2]s/sieve
defaultpartition: default
partition-default: %[3]s
partition-second: %[2]s/spool2
hashimapspool: yes
allowplaintext: yes
sasl_pwcheck_method: auxprop
sasl_auxprop_plugin: sasldb
sasl_sasldb_path: %[2]s/conf/sasldb2
sasl_mech_list: EXTERNAL PLAIN LOGIN SCRAM-SHA-1 SCRAM-SHA-256
`, n.Name, n.dir, n.defaultPartition())
}

func (n *Node) backendOptions() []string {
	o := n.rig.options
	options := slices.DeleteFunc(n.server().Options(), func(option cyrusconf.Option) bool {
		return strings.HasPrefix(option.Name, "tls_server_") || // a test that uses TLS brings its certificate
			option.Name == "defaultacl" || // as on a backend that was set up by hand, or by an earlier release
			strings.HasPrefix(option.Name, "mupdate_") && n.mupdate() == ""
	})

	lines := []string{cyrusconf.RenderOptions(options)}
	if at := n.mupdate(); at != "" {
		lines = append(lines, "mupdate_server: "+at)
	}
	if o.Unified {
		lines = append(lines, "mupdate_config: unified", "mupdate_retry_delay: 2", "proxyd_disable_mailbox_referrals: yes")
	}
	if o.HTTP {
		lines = append(lines, "httpmodules: caldav carddav jmap", "conversations: yes") // JMAP needs conversations
	}
	return lines
}

func (n *Node) cyrusConf() string {
	role := n.murderEntries
	if n.kind == backend {
		role = n.backendEntries
	}
	entries := slices.DeleteFunc(role(), func(e cyrusconf.Entry) bool { // Cyrus can be built without some programs
		return filepath.Dir(e.Command) == filepath.Clean(n.cyrus.programs) && !n.cyrus.has(filepath.Base(e.Command))
	})
	return mergeSections(cyrusconf.RenderEntries(entries), n.moreCyrus)
}

func (n *Node) backendEntries() []cyrusconf.Entry {
	o, entries := n.rig.options, n.server().Entries()
	push := slices.IndexFunc(entries, func(e cyrusconf.Entry) bool { return e.Name == "murderpush" })
	switch {
	case o.NoPush || n.mupdate() == "":
		entries = slices.Delete(entries, push, push+1)
	case !o.BackgroundPush:
		entries[push] = n.paths().Tool(cyrusconf.Start, "push", "ctl_mboxlist -m")
	}

	// Optional services, which start no process until a test connects.
	entries = append(entries, n.service("nntp", "nntpd", NNTPPort), n.service("lmtptrusted", "lmtpd -a", TrustedLMTPPort))
	if !strings.Contains(n.moreCyrus, "sync_server") {
		entries = append(entries, n.service("csync", "sync_server", SyncPort))
	}
	if o.HTTP {
		entries = append(entries, n.service("http", "httpd", HTTPPort), n.service("https", "httpd -s", HTTPSPort))
	}

	if o.Unified {
		entries = append(entries, n.service("mupdate", "mupdate", MupdatePort, "prefork=1"))
	}
	return entries
}

func (n *Node) service(name, cmd string, port int, params ...string) cyrusconf.Entry {
	return n.paths().Service(name, cmd, n.Addr(port), append(params, "maxchild=400")...)
}
