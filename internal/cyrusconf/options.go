package cyrusconf

import (
	"cmp"
	"slices"
	"strconv"
	"strings"
)

// Rule is how an option combines with the value that a server already has.
type Rule uint8

const (
	Set       Rule = iota // ours replaces theirs
	AddToList             // our words are added to their space-separated list
	Default               // theirs wins
	MustMatch             // a different value is a conflict
)

// Option is a line of imapd.conf.
type Option struct {
	Name, Value string
	Rule        Rule
	Secret      bool
	// CyrusDefault is the value of a MustMatch option that is not in the file. Switches are "yes" or "no".
	CyrusDefault string
	// Implied means that the value is Cyrus's default, so that only a file with another value is affected.
	Implied bool
}

func (o Option) String() string { return o.Name + ": " + o.Value }

// RenderOptions returns the lines of the options that are not implied.
func RenderOptions(options []Option) string {
	var b strings.Builder
	for _, o := range options {
		if !o.Implied {
			b.WriteString(o.String() + "\n")
		}
	}
	return b.String()
}

// Values of client_timeout, in seconds. Cyrus (backend.c, backend_connect): it limits the connect to each address, and each
// read until the login has finished, but no command. It applies to connections to other backends too, as for XFER.
const (
	// DirectTimeout is the cost of a dead coordinator. It must still allow a backend to greet after 5 s, as it does when its
	// first name server is down (global.c, get_clienthost), and Cyrus counts in whole seconds (prot.c, prot_fill).
	DirectTimeout = "7"
	// agentTimeout covers the restart of an agent with a large map, while systemd holds its socket.
	agentTimeout = "30"
	// replicaTimeout is how long replication waits for the replica's agent. sync_server reports each ACL and annotation there,
	// which changes nothing. It has stored an ACL by then, so a retry succeeds (mboxlist.c, mboxlist_sync_setacls).
	replicaTimeout = "2"
)

// Options returns what the server needs in addition to a packaged imapd.conf, which has the directories and SASL settings.
func (s Server) Options() []Option {
	return slices.Concat(s.clusterOptions(), s.accessOptions(), s.namespaceOptions(), s.tlsOptions(), s.Outgoing.Options(), s.ReplicationOptions())
}

func password(name string, l Login) []Option {
	if l.Password == "" {
		return nil
	}
	return []Option{{Name: name, Value: l.Password, Secret: true}}
}

func (s Server) clusterOptions() []Option {
	server, login := cmp.Or(s.MUPDATEServer, AgentMUPDATE), cmp.Or(s.MUPDATE.Name, s.Name)
	timeout := DirectTimeout
	if _, local := MUPDATEHost(server); local {
		timeout = agentTimeout
	}

	return slices.Concat([]Option{
		{Name: "servername", Value: s.Name},
		{Name: "mupdate_server", Value: server},
		{Name: "mupdate_authname", Value: login},
		{Name: "mupdate_username", Value: login},
	}, password("mupdate_password", s.MUPDATE), []Option{
		{Name: "client_timeout", Value: timeout},
	})
}

// ClientMechsOption limits the SASL mechanisms of all of Cyrus's own logins: for XFER, MUPDATE, replication and SMTP.
const ClientMechsOption = "force_sasl_client_mech"

// clientMechs need no Kerberos ticket. Cyrus tries only the strongest mechanism that is offered (backend.c, backend_authenticate).
// PLAIN alone would expose the password on a connection without TLS.
const clientMechs = "SCRAM-SHA-256 SCRAM-SHA-1 DIGEST-MD5 CRAM-MD5 EXTERNAL PLAIN LOGIN"

func (s Server) accessOptions() []Option {
	proxy, admin := s.proxy(), s.admin()
	return slices.Concat([]Option{
		{Name: "admins", Value: strings.Join(slices.Compact([]string{"cyrus", admin.Name}), " "), Rule: AddToList},
		{Name: "proxyservers", Value: proxy.Name, Rule: AddToList},
		{Name: "lmtp_admins", Value: proxy.Name, Rule: AddToList}, // replaces admins for the service that is named lmtp
		{Name: "proxy_authname", Value: admin.Name},               // XFER needs an administrator at the target
	}, password("proxy_password", admin), []Option{
		{Name: ClientMechsOption, Value: clientMechs, Rule: Default},
		{Name: "allowallsubscribe", Value: "yes"}, // users subscribe to mailboxes on other backends
		{Name: "allowusermoves", Value: "yes"},
		// A new shared mailbox gets an empty ACL: an identifier without rights is ignored (mboxlist.c, mboxlist_create_acl).
		{Name: "defaultacl", Value: "none", Rule: Default},
	})
}

func (s Server) namespaceOptions() []Option {
	ns := s.Namespace
	if ns == nil {
		return nil
	}
	match := func(name, value, cyrusDefault string) Option {
		value = cmp.Or(value, cyrusDefault)
		return Option{Name: name, Value: value, Rule: MustMatch, CyrusDefault: cyrusDefault, Implied: value == cyrusDefault}
	}
	virtdomains := "off"
	if ns.Virtual {
		virtdomains = "userid"
	}

	options := []Option{
		// These two are always written, because packages disagree with Cyrus's defaults.
		{Name: "altnamespace", Value: yesNo(ns.Alt), Rule: MustMatch, CyrusDefault: "yes"},
		{Name: "unixhierarchysep", Value: yesNo(!ns.Dot), Rule: MustMatch, CyrusDefault: "yes"},
		match("virtdomains", virtdomains, "off"),
	}
	if ns.Virtual || ns.DefaultDomain != "" {
		options = append(options, match("defaultdomain", ns.DefaultDomain, "internal"))
	}
	return append(options,
		match("userprefix", ns.UserPrefix, "Other Users"),
		match("sharedprefix", ns.SharedPrefix, "Shared Folders"),
		match("altprefix", ns.AltPrefix, "Alt Folders"),
		match("deletedprefix", ns.Deleted, "DELETED"),
		match("crossdomains", yesNo(ns.CrossDomains), "no"),
		match("crossdomains_onlyother", yesNo(ns.OnlyOtherDomains), "no"),
		match("username_tolower", yesNo(!ns.KeepCase), "yes"))
}

func yesNo(on bool) string {
	if on {
		return "yes"
	}
	return "no"
}

func (s Server) tlsOptions() []Option {
	if s.TLS.Mode == TLSNone {
		return []Option{{Name: "allowplaintext", Value: "yes"}}
	}
	return []Option{
		{Name: "allowstarttls", Value: "yes"}, // off by default from Cyrus 3.8.6, 3.10.2 and 3.12.1 on
		{Name: "tls_server_cert", Value: cmp.Or(s.TLS.Cert, CertPath), Rule: Default},
		{Name: "tls_server_key", Value: cmp.Or(s.TLS.Key, KeyPath), Rule: Default},
	}
}

// Options returns the part of a server's options that sends mail.
func (out Outgoing) Options() []Option {
	switch {
	case out.SMTPHost != "":
		return []Option{{Name: "smtp_backend", Value: "host"}, {Name: "smtp_host", Value: withSMTPPort(out.SMTPHost)}}
	case out.Sendmail != "":
		return []Option{{Name: "smtp_backend", Value: "sendmail"}, {Name: "sendmail", Value: out.Sendmail}}
	}
	return nil
}

// withSMTPPort always names the port. Cyrus documents 587 as its default (lib/imapoptions), where MTAs require a login.
func withSMTPPort(address string) string {
	host, _, _ := strings.Cut(address, "/")
	if strings.Contains(host, ":") {
		return address
	}
	return host + ":25" + address[len(host):]
}

// bulkTimeoutSeconds is how long the replication of a large folder may take.
const bulkTimeoutSeconds = 30 * 60

// ReplicationOptions returns the part of Options that a pair needs.
func (s Server) ReplicationOptions() []Option {
	r := s.Replication
	if r == nil {
		return nil
	}
	timeout := cmp.Or(r.TimeoutSeconds, 120)
	bulkTimeout := strconv.Itoa(max(timeout, bulkTimeoutSeconds))
	port := AgentSyncPort
	if r.Agentless {
		port = syncPort
	}

	options := slices.Concat([]Option{
		{Name: "sync_log", Value: "yes"},
		{Name: "sync_host", Value: cmp.Or(r.Host, AgentSyncHost)},
		{Name: "sync_port", Value: cmp.Or(r.Port, port)},
		{Name: "sync_try_imap", Value: "no"},
		{Name: "sync_authname", Value: cmp.Or(s.MUPDATE.Name, s.Name)},
	}, password("sync_password", s.MUPDATE), []Option{
		{Name: "sync_repeat_interval", Value: "0"},
		{Name: "sync_reconnect_maxwait", Value: "1"},
		{Name: "sync_timeout", Value: strconv.Itoa(timeout)},
		// An option that begins with the name of a program or service applies only to that (libconfig.c, config_read_file).
		{Name: "sync_client_sync_timeout", Value: bulkTimeout},
		{Name: "csync_sync_timeout", Value: bulkTimeout},
	})
	if r.Agentless {
		return append(options, deadHostOptions...)
	}
	return append(options, Option{Name: "csync_client_timeout", Value: replicaTimeout})
}

// Without an agent, only the kernel can tell a dead coordinator from a slow command. Cyrus's sync_timeout counts from the last
// byte that was read, and does not apply to a write (prot.c, prot_fill). Keepalives cover the wait for a response, and
// tcp_retries2 unacknowledged data; each gives up after about 13 seconds (tcp(7)).
var deadHostOptions = []Option{
	{Name: "sync_client_client_timeout", Value: "3"},
	{Name: "tcp_keepalive", Value: "yes"},
	{Name: "tcp_keepalive_idle", Value: "4"},
	{Name: "tcp_keepalive_intvl", Value: "2"},
	{Name: "tcp_keepalive_cnt", Value: "4"},
}

// Sysctl returns the lines for sysctl.conf that replication needs without an agent.
func (s Server) Sysctl() string {
	if s.Replication == nil || !s.Replication.Agentless {
		return ""
	}
	return "net.ipv4.tcp_retries2 = 5\n"
}
