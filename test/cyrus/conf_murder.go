package cyrus

import (
	"fmt"

	"murder/internal/cyrusconf"
)

// murderOptions configures Cyrus's own frontend or MUPDATE master, for which the product has no configuration.
func (n *Node) murderOptions() []string {
	o := n.rig.options
	lines := []string{"servername: " + n.Server, fmt.Sprint("unixhierarchysep: ", o.Unix), fmt.Sprint("altnamespace: ", o.Unix),
		"allowusermoves: yes", "allowstarttls: yes", "failedloginpause: 0"}
	if at := n.mupdate(); at != "" {
		lines = append(lines, "mupdate_server: "+at, "mupdate_authname: "+n.server().MUPDATE.Name, "mupdate_password: "+o.Password,
			"mupdate_retry_delay: 2")
		if o.Unified {
			lines = append(lines, "mupdate_config: unified")
		}
	}

	if n.kind == master {
		return append(lines, "admins: "+o.Admin+" "+o.Proxy, "mupdate_connections_max: 1024", "mupdate_workers_max: 300", "mupdate_workers_maxspare: 100")
	}
	return append(lines, "admins: "+o.Admin, "allowsubscribes: yes", "proxyd_disable_mailbox_referrals: yes",
		"proxy_authname: "+o.Proxy, "proxy_password: "+o.Password)
}

func (n *Node) murderEntries() []cyrusconf.Entry {
	mupdate := "mupdate"
	if n.kind == master && n.mupdate() == "" {
		mupdate += " -m"
	}
	entries := []cyrusconf.Entry{
		n.paths().Tool(cyrusconf.Start, "recover", "ctl_cyrusdb -r"),
		n.service("mupdate", mupdate, MupdatePort, "prefork=1"),
		n.paths().Tool(cyrusconf.Events, "checkpoint", "ctl_cyrusdb -c", "period=60"),
	}
	if n.kind == master {
		return entries
	}

	return append(entries,
		n.service("imap", "imapd", IMAPPort, "prefork=2"),
		n.service("pop3", "pop3d", POP3Port),
		n.service("nntp", "nntpd", NNTPPort),
		n.service("lmtp", "lmtpd", LMTPPort),
		n.service("lmtptrusted", "lmtpd -a", TrustedLMTPPort),
		n.service("sieve", "timsieved", SievePort))
}
