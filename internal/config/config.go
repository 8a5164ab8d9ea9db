// Package config is the one file that configures murderd: a typed structure, its defaults, strict
// reading with positions in every message, and printing.
//
// The structure is the documentation: the doc tags become the example file and docs/reference/config.md, so
// neither can say something else than the code. Keys that are missing keep their defaults, unknown
// keys are errors, secrets are read from files of their own.
package config

import (
	"fmt"
	"os"
	"strings"
	"time"
)

// Roles of a node.
const (
	Coordinator = "coordinator"
	Frontend    = "frontend"
	Both        = "both"
	Agent       = "agent"
)

// DefaultFile is where murderd looks without --config, DefaultSocket where murderctl does.
const (
	DefaultFile   = "/etc/murder/murderd.toml"
	DefaultSocket = "/run/murder/admin.sock"
)

// Config is the whole file.
type Config struct {
	Node        Node        `toml:"node" doc:"The node's identity and role. Reuse an id only after its earlier node has been [removed](../guides/nodes.md#reused-ids-and-addresses)."`
	Cluster     Cluster     `toml:"cluster" doc:"The cluster port and Raft replication."`
	Gossip      Gossip      `toml:"gossip" doc:"Failure detection and address discovery. Membership never depends on it."`
	Admin       Admin       `toml:"admin" doc:"Where murderctl, health checks and metrics reach this node."`
	Console     Console     `toml:"console" doc:"The [web console](../guides/console.md)."`
	Backup      Backup      `toml:"backup" doc:"Scheduled backups of the map. Enable them on one or two coordinators."`
	Log         Log         `toml:"log" doc:"Logging to standard error."`
	TLS         TLS         `toml:"tls" doc:"The TLS certificate for clients. Connections between nodes use the cluster's own certificates."`
	Keepalive   Keepalive   `toml:"keepalive" doc:"TCP keepalive for [quiet clients](../guides/load-balancers.md#clients-in-idle-are-disconnected) of IMAP, POP3, ManageSieve, NNTP and HTTP."`
	Users       Users       `toml:"users" doc:"User authentication at frontends ([guide](../guides/authentication.md))."`
	Namespace   Namespace   `toml:"namespace" doc:"How mailbox names appear to clients. It must match imapd.conf on the backends."`
	Backends    Backends    `toml:"backends" doc:"How backends are reached."`
	Move        Move        `toml:"move" doc:"The administrator that coordinators log in as at the backends. Set it on every coordinator and on no frontend."`
	Failover    Failover    `toml:"failover" doc:"How coordinators make sure that a dead backend is off. Set it on every coordinator."`
	Replication Replication `toml:"replication" doc:"The relay on coordinators through which backends [replicate](../guides/replicas.md). Agents forward to it. It is off until it has an address to listen on."`
	Reconcile   Reconcile   `toml:"reconcile" doc:"How often coordinators [compare the map with the backends](../guides/reconciliation.md). It needs move.authname. The leader's setting counts."`
	MUPDATE     MUPDATE     `toml:"mupdate" doc:"The MUPDATE server, which Cyrus's mupdate_server points at."`
	Migration   Migration   `toml:"migration" doc:"The old MUPDATE master during a [migration](../guides/migration.md). The same on every coordinator."`
	IMAP        IMAP        `toml:"imap" doc:"The IMAP frontend."`
	POP3        POP3        `toml:"pop3" doc:"The POP3 frontend."`
	Sieve       Sieve       `toml:"sieve" doc:"The ManageSieve frontend."`
	NNTP        NNTP        `toml:"nntp" doc:"The NNTP frontend. Newsgroups are shared mailboxes on backends that run Cyrus's nntpd. It is off until it has an address to listen on."`
	HTTP        HTTP        `toml:"http" doc:"The frontend for CalDAV, CardDAV and JMAP ([setup](../guides/calendars.md)). It is off until it has an address to listen on."`
	LMTP        LMTP        `toml:"lmtp" doc:"Delivery from the MTA."`
	Socketmap   Socketmap   `toml:"socketmap" doc:"Recipient and transport lookups for Postfix and Exim."`
	SMTPAuth    SMTPAuth    `toml:"smtp_auth" doc:"SMTP AUTH for [Postfix](../../deploy/postfix/README.md#let-users-send-mail) and Exim, by Dovecot's authentication protocol. It is off until it has a socket."`
	Trace       Trace       `toml:"trace" doc:"A frontend's [records of deliveries](diagnostics.md#what-is-recorded), for murderctl trace."`
}

// Node is the identity of this process.
type Node struct {
	ID           string   `toml:"id" doc:"Name of this node in the cluster. Default: the host name up to its first dot."`
	Role         string   `toml:"role" doc:"coordinator (stores the map), frontend (serves mail clients), both, or agent (runs on a backend)."`
	Zone         string   `toml:"zone" doc:"The room or data centre of this host, for the report of what each [zone's](../guides/zones.md) loss would cost."`
	DataDir      string   `toml:"data_dir" doc:"Directory for this node's snapshots, Raft log, keys and delivery records."`
	DrainTimeout Duration `toml:"drain_timeout" doc:"How long sessions may continue when the node is stopped or drained."`
	Development  bool     `toml:"development" doc:"Marks a test setup, in which this file may contain secrets."`

	TrustedAccounts []string `toml:"trusted_accounts" doc:"Further [local accounts](security.md#local-accounts), by name or UID, that may read the map, deliver in a user's name and send PROXY headers. \"*\" for all."`
}

// Cluster is replication.
type Cluster struct {
	Listen            string   `toml:"listen" doc:"Address of the cluster port."`
	Advertise         string   `toml:"advertise" doc:"host:port at which other nodes reach this one. Default: the host name, if listen names no address."`
	Timing            string   `toml:"timing" doc:"How quickly an unreachable leader is replaced (failover): lan, lan-fast or wan."`
	Voters            int      `toml:"voters" doc:"Number of voting coordinators: 1, 3 or 5."`
	TieBreaker        bool     `toml:"tie_breaker" doc:"This coordinator votes, but leads only while no other can. Set it on a [distant one](../guides/zones.md#keep-a-distant-coordinator-from-leading). Other roles ignore it."`
	PromoteAfter      Duration `toml:"promote_after" doc:"How long a new coordinator must keep up before it votes."`
	SnapshotInterval  Duration `toml:"snapshot_interval" doc:"How often to check whether a snapshot of the map is due. On frontends and agents one is due whenever the map has changed."`
	SnapshotThreshold uint64   `toml:"snapshot_threshold" doc:"A snapshot is due after this many log entries, or 4 MiB of them."`
	TrailingLogs      uint64   `toml:"trailing_logs" doc:"Log entries kept for nodes that were offline. A node that is further behind gets a snapshot."`
	AutoFinalize      string   `toml:"auto_finalize" doc:"Delay between upgrading the last node and raising the cluster version: a duration, now or never (murderctl cluster finalize). Until then nodes can be downgraded."`
	CleanupDead       bool     `toml:"cleanup_dead_servers" doc:"Remove unreachable nodes automatically: a coordinator after a day, if enough other voters are alive, and other nodes after an hour. Cleanly stopped coordinators and agents stay. The leader's setting applies."`
	BootstrapExpect   int      `toml:"bootstrap_expect" doc:"For automation without join tokens: this many coordinators with the same settings create the cluster, and all other nodes join it. 0: use murderctl cluster init and join. Ignored once the node is a member."`
	BootstrapPeers    []string `toml:"bootstrap_peers" doc:"The advertised addresses of these coordinators, host:port. The same on every node."`
	BootstrapSecret   string   `toml:"bootstrap_secret_file" doc:"File with a secret of at least 16 bytes, the same on every coordinator. It admits nodes in any role, so keep it off frontends and agents."`
	FrontendSecret    string   `toml:"bootstrap_frontend_secret_file" doc:"File with another secret of at least 16 bytes, the same on every node. It admits only frontends and agents."`
	ReadyTimeout      Duration `toml:"ready_timeout" doc:"How long to wait at start for a complete map before serving anyway."`
}

// Admin is the operator's side.
type Admin struct {
	Socket string `toml:"socket" doc:"Unix socket of the admin API. Anyone who can open it has full access."`
	Listen string `toml:"listen" doc:"Address of health checks and metrics; no authentication. On loopback, [trusted local accounts](security.md#local-accounts) can also read the cluster status and the mailbox map there. \"\" for none."`
}

// Backup is the schedule of backups.
type Backup struct {
	Dir   string   `toml:"dir" doc:"Directory for scheduled backups; it must exist. \"\" for none."`
	Every Duration `toml:"every" doc:"Interval between backups."`
	Keep  int      `toml:"keep" doc:"Number of backups to keep. Older ones are removed."`

	Mail MailBackup `toml:"mail" doc:"[Backups of the mail](../guides/backups.md). A coordinator with a repository is a backup node."`
}

// Log is logging.
type Log struct {
	Level  string `toml:"level" doc:"debug, info, warn or error."`
	Format string `toml:"format" doc:"text or json."`
}

// TLS is the certificate for clients.
type TLS struct {
	CertFile     string `toml:"cert_file" doc:"Certificate chain, PEM. Reloaded when it changes."`
	KeyFile      string `toml:"key_file" doc:"Its private key, PEM."`
	ClientCAFile string `toml:"client_ca_file" doc:"CAs whose client certificates log in by EXTERNAL. If cert_file holds only the server's certificate, its intermediate CAs are taken from here."`
	MinVersion   string `toml:"min_version" doc:"1.2 or 1.3."`

	TrustProxies      bool `toml:"trust_proxies" doc:"Treat a connection from a [load balancer](../guides/load-balancers.md) as encrypted if its PROXY v2 header says that the client used TLS. For IMAP, POP3, ManageSieve, NNTP and HTTP."`
	RequireClientCert bool `toml:"require_client_cert" doc:"Refuse TLS clients without a certificate from client_ca_file, in every protocol including LMTP and MUPDATE. Connections without TLS are not affected. Cyrus: tls_client_certs: require."`
}

// Users is authentication on the frontends.
type Users struct {
	File           string   `toml:"file" doc:"Users file; murderctl user add writes it. Reloaded when it changes."`
	Saslauthd      string   `toml:"saslauthd" doc:"Socket of saslauthd, queried after the file. Example: /run/saslauthd/mux."`
	PassThrough    bool     `toml:"passthrough" doc:"Check the password of a user who is not in the file by logging in at the backend of the user's INBOX. An IMAP session then continues on that connection. Cannot be combined with saslauthd."`
	Order          []string `toml:"order" doc:"Order in which sources are queried: file, ldap.NAME, sql.NAME, saslauthd, passthrough. The first that knows a user decides; an unreachable one is not skipped. Empty: this order, with LDAP and SQL sources sorted by name."`
	SharedNames    bool     `toml:"allow_shared_names" doc:"Accounts with the same name in several sources are one person, who may also log in by an address that a later source maps to that name."`
	AppPasswords   string   `toml:"app_passwords" doc:"File of app passwords, checked before all sources; murderctl user app-password writes it. Reloaded when it changes."`
	Remember       string   `toml:"remember" doc:"How long a successful password check is cached; 0 for never. A changed password works for that long. Default: 5s, and 0 for saslauthd and passthrough."`
	RememberOutage Duration `toml:"remember_outage" doc:"How long a cached password stays valid while its source is unreachable."`
	GroupsFile     string   `toml:"groups_file" doc:"Additional groups for ACLs (group:NAME), in the format of /etc/group. Reloaded when it changes. Cyrus: auth_mech: unix."`
	PasswdFile     string   `toml:"passwd_file" doc:"Adds each user's primary group to those of groups_file. In the form of /etc/passwd; only the name and the group number are read. Default: /etc/passwd if groups_file is /etc/group."`
	Admins         []string `toml:"admins" doc:"Administrators, who see all mailboxes and may act as any user. Write group:NAME for a group."`
	AdminScope     string   `toml:"admin_scope" doc:"For whom an administrator whose name has a virtual domain may log in: domain (users of that domain only) or all (any user, including global administrators, as in Cyrus)."`
	Proxies        []string `toml:"proxies" doc:"Users, or group:NAME, who may act as any user except an administrator, such as a webmail application."`
	Separator      string   `toml:"master_separator" doc:"If \"*\", an administrator or proxy can log in for a user as USER*ADMIN, with their own password. Empty: disabled. Dovecot: auth_master_user_separator."`
	Certificate    []string `toml:"certificate_name" doc:"Fields of a client certificate that name its user: email, upn, uid, cn. The first one present is used."`
	Mechs          []string `toml:"mechs" doc:"SASL mechanisms that may be offered. Empty: all that the sources support."`
	AllowPlaintext bool     `toml:"allow_plaintext" doc:"Allow passwords on connections without TLS."`
	Pause          Duration `toml:"pause" doc:"Delay before a wrong password is refused."`
	Failures       int      `toml:"failures" doc:"Rate limit: wrong passwords for one user from one address before that user is blocked there; 16 times as many for an IPv6 /64. Other users at that address are not blocked."`
	FailureEvery   Duration `toml:"failure_every" doc:"Interval at which one wrong password is forgiven."`
	Webmail        []string `toml:"webmail_hosts" doc:"Addresses or networks of trusted webmail servers. The x-originating-ip that they send with IMAP ID counts as the client's address in rate limits and logs; logins without one are not rate limited."`

	LDAP     map[string]LDAP `toml:"ldap" doc:"One directory (OpenLDAP, Active Directory, 389, FreeIPA) that knows users and checks their passwords."`
	SQL      map[string]SQL  `toml:"sql" doc:"One database (PostgreSQL, MariaDB, MySQL) that knows users and their passwords."`
	Kerberos Kerberos        `toml:"kerberos" doc:"Kerberos authentication: GSSAPI over TLS."`
	OIDC     map[string]OIDC `toml:"oidc" doc:"One OpenID issuer (Keycloak, Entra ID, Google) whose tokens mail clients use with OAUTHBEARER and XOAUTH2."`
}

// Namespace is how names look.
type Namespace struct {
	Alt           bool   `toml:"altnamespace" doc:"A user's folders appear next to INBOX instead of below it. Cyrus: altnamespace, on since 3.0, but off in Debian's imapd.conf."`
	UnixHierarchy bool   `toml:"unixhierarchysep" doc:"\"/\" separates levels instead of \".\". Cyrus: unixhierarchysep, on since 3.0, but off in Debian's imapd.conf."`
	UserPrefix    string `toml:"userprefix" doc:"Where other users' folders appear with altnamespace. Cyrus: userprefix."`
	SharedPrefix  string `toml:"sharedprefix" doc:"Where shared folders appear with altnamespace. Cyrus: sharedprefix."`
	AltPrefix     string `toml:"altprefix" doc:"Where a user's folders appear if their names clash with reserved ones. Cyrus: altprefix."`
	VirtDomains   bool   `toml:"virtdomains" doc:"User names carry a domain. Cyrus: virtdomains: userid."`
	DefaultDomain string `toml:"defaultdomain" doc:"The domain whose users are written without it. Cyrus: defaultdomain."`
	CrossDomains  bool   `toml:"crossdomains" doc:"Show mailboxes of other domains. Cyrus: crossdomains."`
	DeletedPrefix string `toml:"deletedprefix" doc:"Top of the tree of deleted mailboxes. Cyrus: deletedprefix."`

	CrossDomainsOnlyOther bool `toml:"crossdomains_onlyother" doc:"With crossdomains, omit the user's own domain from mailbox names. Cyrus: crossdomains_onlyother."`
	LowerUsers            bool `toml:"username_tolower" doc:"Convert user names to lower case. Cyrus: username_tolower."`
	MagicPlus             bool `toml:"imapmagicplus" doc:"Ignore \"+suffix\" in IMAP login names. LIST shows \"user+\" only subscribed mailboxes, and \"user+dav\" also calendars and address books. Cyrus: imapmagicplus."`
	DisableUser           bool `toml:"disable_user_namespace" doc:"Omit other users' mailboxes from LIST. Cyrus: disable_user_namespace."`
	DisableShared         bool `toml:"disable_shared_namespace" doc:"Omit shared mailboxes from LIST. Cyrus: disable_shared_namespace."`

	CalendarPrefix      string `toml:"calendarprefix" doc:"Folder for calendars, hidden from mail clients. Cyrus: calendarprefix."`
	AddressbookPrefix   string `toml:"addressbookprefix" doc:"Folder for address books, hidden from mail clients. Cyrus: addressbookprefix."`
	DrivePrefix         string `toml:"davdriveprefix" doc:"Folder for WebDAV files, hidden from mail clients. Cyrus: davdriveprefix."`
	NotificationsPrefix string `toml:"davnotificationsprefix" doc:"Folder for DAV notifications, hidden from mail clients. Cyrus: davnotificationsprefix."`
	JMAPUpload          string `toml:"jmapuploadfolder" doc:"Folder for JMAP uploads, hidden from mail clients. Cyrus: jmapuploadfolder."`
	JMAPSubmission      string `toml:"jmapsubmissionfolder" doc:"Folder for JMAP submissions, hidden from mail clients. Cyrus: jmapsubmissionfolder."`
	JMAPPush            string `toml:"jmappushsubscriptionfolder" doc:"Folder for JMAP push subscriptions, hidden from mail clients. Cyrus: jmappushsubscriptionfolder."`
	JMAPNotification    string `toml:"jmapnotificationfolder" doc:"Folder for JMAP notifications, hidden from mail clients. Cyrus: jmapnotificationfolder."`
	SieveFolder         string `toml:"sieve_folder" doc:"Folder for Sieve scripts, hidden from mail clients. Cyrus: sieve_folder."`
}

// Backends is how backends are reached.
type Backends struct {
	Default Backend            `toml:"default" doc:"Defaults for all backends."`
	Self    string             `toml:"self" doc:"A servername that refers to this host. If the map names it by mistake, clients are refused instead of proxied in a loop. Default: none."`
	Servers map[string]Backend `toml:"servers" doc:"One backend, by its servername in the map. Missing keys come from backends.default. A backend needs no entry if the defaults fit."`
}

// Backend is one backend. Zero values take over what the default says.
type Backend struct {
	Host           string   `toml:"host" doc:"Name or address to connect to. Default: the servername."`
	IMAP           int      `toml:"imap" doc:"IMAP port. Default: 143, or 993 with tls = implicit."`
	LMTP           int      `toml:"lmtp" doc:"LMTP port. Default: 2003."`
	POP3           int      `toml:"pop3" doc:"POP3 port. Default: 110, or 995 with tls = implicit."`
	Sieve          int      `toml:"sieve" doc:"ManageSieve port. Default: 4190."`
	NNTP           int      `toml:"nntp" doc:"NNTP port. Default: 119, or 563 with tls = implicit."`
	HTTP           int      `toml:"http" doc:"Port of Cyrus's httpd. Default: 80 with tls = none; otherwise 443, with TLS from the first byte (httpd -s)."`
	CSync          int      `toml:"csync" doc:"Port of Cyrus's sync_server, which coordinators connect to on a replica. Default: 2005."`
	Bind           string   `toml:"bind" doc:"Local address to connect from."`
	TLS            string   `toml:"tls" doc:"starttls, implicit or none. Cyrus 3.8.6, 3.10.2, 3.12.1 and later offer STARTTLS only with allowstarttls: yes in imapd.conf."`
	Verify         string   `toml:"verify" doc:"How the backend's certificate is verified: ca, name, pin or none. With ca, a certificate that a CA has issued must have the backend's name. See [backend certificates](../guides/certificates.md#which-backend-certificates-are-accepted)."`
	CAFile         string   `toml:"ca_file" doc:"CA certificates for verify = ca or name. Default: the system's."`
	TLSName        string   `toml:"tls_name" doc:"Name expected in the certificate. Default: the host; with verify = ca also the servername."`
	Pins           []string `toml:"pins" doc:"SHA-256 of public keys (SPKI) in hexadecimal, for verify = pin."`
	CertFile       string   `toml:"cert_file" doc:"Client certificate to present to the backend, PEM."`
	KeyFile        string   `toml:"key_file" doc:"Its key, PEM."`
	Authname       string   `toml:"authname" doc:"The name with which frontends authenticate. It must be in the backend's proxyservers. Cyrus: proxy_authname."`
	PasswordFile   string   `toml:"password_file" doc:"File that holds its password."`
	Password       string   `toml:"password" doc:"Its password, for test setups only (node.development)."`
	Mechs          []string `toml:"mechs" doc:"SASL mechanisms in order of preference. Default: what suits the connection."`
	AllowPlaintext bool     `toml:"allow_plaintext" doc:"Allow sending the password without TLS."`
	MaxConns       int      `toml:"max_conns" doc:"Maximum concurrent connections; 0 for no limit."`
	Drain          bool     `toml:"drain" doc:"Place no new users here."`
	Weight         int      `toml:"weight" doc:"Share of new users with placement = weighted. Default: 1."`
	Public         string   `toml:"public" doc:"Name under which clients reach the backend directly, on the usual ports, for imap.referrals and sieve.referrals."`
}

// MUPDATE is the MUPDATE server.
type MUPDATE struct {
	Listen            []string                `toml:"listen" doc:"Addresses, with STARTTLS if there is a certificate."`
	ListenTLS         []string                `toml:"listen_tls" doc:"Addresses with implicit TLS (Cyrus: mupdate_server: host:port/tls)."`
	Proxies           []string                `toml:"proxies" doc:"Addresses or networks of [load balancers](../guides/load-balancers.md), which must send a PROXY header."`
	ServerName        string                  `toml:"server_name" doc:"Name in the greeting. Default: the host name."`
	Upstream          string                  `toml:"upstream" doc:"Name of the cluster in the greeting of frontends and agents."`
	Mechs             []string                `toml:"mechs" doc:"SASL mechanisms that may be offered. Empty: all but the -PLUS forms, which Cyrus cannot use."`
	AllowPlaintext    bool                    `toml:"allow_plaintext" doc:"Allow passwords on connections without TLS."`
	AllowProxy        bool                    `toml:"allow_proxy" doc:"Accept an authorization identity that differs from the login."`
	ReadOnly          bool                    `toml:"read_only" doc:"Refuse writes on this node, as a Cyrus slave does."`
	StrictRFC         bool                    `toml:"strict_rfc" doc:"Use the responses of RFC 3656 where Cyrus's differ."`
	DenyUnknownDelete bool                    `toml:"deny_unknown_delete" doc:"Refuse DELETE of a name that does not exist."`
	DenyUnboundDelete bool                    `toml:"deny_unbound_delete" doc:"Refuse DELETE from a session whose server is not known."`
	CompleteTransfer  bool                    `toml:"complete_transfer" doc:"Let a backend's push (ctl_mboxlist -m) complete an interrupted move to that backend. If off, an operator decides."`
	NoopStrict        bool                    `toml:"noop_strict" doc:"Close an UPDATE stream if its NOOP finds no leader, instead of continuing from the local map."`
	Replay            string                  `toml:"replay" doc:"Which records a stream sends again after its dump, because a Cyrus frontend may have dropped them: suspect, all or off. Use all for a frontend that may have been offline for more than a week."`
	ConflictBrake     int                     `toml:"conflict_brake" doc:"How many names of one other backend a push may ask for before an alarm is raised and, in permissive mode, the push is refused. This detects a renamed backend. -1 disables it."`
	MaxConnections    int                     `toml:"max_connections" doc:"Maximum concurrent connections. At the limit, a new one replaces one that has not logged in, or is refused."`
	LoginTimeout      Duration                `toml:"login_timeout" doc:"Time allowed between connecting and logging in."`
	IdleTimeout       Duration                `toml:"idle_timeout" doc:"Idle timeout; at least 15m."`
	CommandTimeout    Duration                `toml:"command_timeout" doc:"Time limit for a command."`
	Identities        map[string]Identity     `toml:"identities" doc:"One MUPDATE login, for backends, Cyrus frontends or operators."`
	Peers             map[string]PeerSettings `toml:"peers" doc:"Settings by client address or network, for logins that several servers share. The longest matching prefix applies."`
}

// Identity is one MUPDATE login.
type Identity struct {
	PasswordFile       string   `toml:"password_file" doc:"File that holds the password."`
	Password           string   `toml:"password" doc:"The password, for test setups only (node.development). Without a password, the identity authenticates only by certificate (EXTERNAL, tls.client_ca_file)."`
	SecondPasswordFile string   `toml:"second_password_file" doc:"File with another password that is also accepted, while the password is being changed."`
	Role               string   `toml:"role" doc:"reader (lookups and streams), backend (also writes, for its servers), or admin. Default: reader."`
	Servers            []string `toml:"servers" doc:"Servernames that a backend may write for. Empty: any."`
	Takeover           bool     `toml:"takeover" doc:"May claim records of other backends, for a planned failover of a backend."`
	Permissive         bool     `toml:"permissive" doc:"Every write wins, as with Cyrus's own master."`
	Unified            bool     `toml:"unified" doc:"Its servers are both backend and frontend (Cyrus: mupdate_config: unified). Their streams omit their own mailboxes, and their pushes cannot add names that another server deleted within a week. List their names in servers, here or in mupdate.peers."`
	Order              string   `toml:"order" doc:"Sort order of its mailbox list: dbname (Cyrus 3.6 and later), octet or mboxsort. Default: dbname."`
}

// PeerSettings describe clients by address.
type PeerSettings struct {
	Servers []string `toml:"servers" doc:"Servernames that these clients may write for."`
	Unified bool     `toml:"unified" doc:"They are unified servers, as in mupdate.identities."`
	Order   string   `toml:"order" doc:"Sort order of their mailbox lists: dbname, octet or mboxsort. Default: dbname."`
}

// IMAP is the IMAP frontend.
type IMAP struct {
	Listen         []string             `toml:"listen" doc:"Addresses with STARTTLS."`
	ListenTLS      []string             `toml:"listen_tls" doc:"Addresses with implicit TLS."`
	Proxies        []string             `toml:"proxies" doc:"Addresses or networks of [load balancers](../guides/load-balancers.md), which must send a PROXY header."`
	Hostname       string               `toml:"hostname" doc:"Name in the greeting. Default: the host name."`
	MaxConnections int                  `toml:"max_connections" doc:"Maximum concurrent sessions."`
	MaxPerAddress  int                  `toml:"max_per_address" doc:"Maximum sessions per address; 0 for no limit. Cyrus: maxlogins_per_host."`
	MaxPerUser     int                  `toml:"max_per_user" doc:"Maximum sessions per user; 0 for no limit. Cyrus: maxlogins_per_user."`
	LoginTimeout   Duration             `toml:"login_timeout" doc:"Time allowed between connecting and logging in."`
	IdleTimeout    Duration             `toml:"idle_timeout" doc:"Idle timeout; at least 30m (RFC 9051). The default allows for clients that poll every 30 minutes. Cyrus: timeout."`
	MaxMessage     int64                `toml:"max_message" doc:"Maximum size of an appended message in bytes; 0 leaves the limit to the backends."`
	Suppress       []string             `toml:"suppress_capabilities" doc:"Capabilities to hide from clients. Cyrus: suppress_capabilities."`
	HideOrigin     bool                 `toml:"hide_origin" doc:"Do not send the client's address to backends for their logs. Saves one command per login."`
	WarmFor        Duration             `toml:"warm_for" doc:"How long a backend connection is cached after logout for the user's next session, which speeds up webmail; \"0s\" disables it. [Cost on the backends](backends.md#cached-connections)."`
	ResumeFor      Duration             `toml:"resume_for" doc:"How long a session tries to resume after it has lost the backend of its selected mailbox; \"0s\" closes it at once, also when the user is moved. [What clients see](failure-modes.md#open-imap-sessions)."`
	SpecialUse     bool                 `toml:"specialusealways" doc:"Include special-use flags in every LIST and LSUB response, so that clients find the Sent and Trash folders. Cyrus: specialusealways."`
	Referrals      bool                 `toml:"referrals" doc:"Refer clients that request it (RFC 2193) to backends that have a public name. Cyrus: proxyd_disable_mailbox_referrals, which is the opposite."`
	ReferralsOn    []string             `toml:"referrals_on" doc:"Send referrals only on these listen addresses. Empty: on all."`
	ReferralStatus bool                 `toml:"referrals_status" doc:"Also refer STATUS commands, which costs the client a login at each backend. Cyrus: proxyd_allow_status_referral."`
	ProbeInterval  Interval             `toml:"probe_interval" doc:"Interval between checks of each backend's capabilities while clients log in. A negative value stops all routine probes of working backends."`
	Placement      string               `toml:"placement" doc:"How a new user's backend is chosen: least-mailboxes, round-robin, random, weighted, explicit (the administrator names it), or by free disk space: freespace-most, freespace-percent-most, freespace-percent-weighted, freespace-percent-weighted-delta. Cyrus: serverlist_select_mode."`
	FullAt         int                  `toml:"placement_full_at" doc:"Disk usage in percent at which a backend gets no new users, unless all have reached it. With 0, that applies to a backend [that is nearly full](backends.md#disk-space-and-processes). Cyrus: serverlist_select_soft_usage_limit."`
	Autocreate     bool                 `toml:"autocreate" doc:"Give users without an INBOX one at their first IMAP or POP3 login. The backend's autocreate_* options apply; without them it needs move.authname, or the frontends' identity in admins."`
	PlaceOn        []string             `toml:"place_on" doc:"Servernames that take new users. Empty: all. Cyrus: serverlist."`
	Place          map[string]PlaceRule `toml:"place" doc:"A placement rule that overrides place_on for some new users or top-level folders. If several match, the first by name applies."`
}

// PlaceRule chooses the backends of some new mailboxes.
type PlaceRule struct {
	Domain string   `toml:"domain" doc:"Domain of the mailbox, with virtdomains. Empty: any."`
	Match  string   `toml:"match" doc:"Regular expression for the mailbox's internal name without its domain. Example: ^user\\\\.s[0-9]+"`
	On     []string `toml:"on" doc:"Servernames."`
}

// POP3 is the POP3 frontend.
type POP3 struct {
	Listen         []string `toml:"listen" doc:"Addresses with STLS."`
	ListenTLS      []string `toml:"listen_tls" doc:"Addresses with implicit TLS."`
	Proxies        []string `toml:"proxies" doc:"Addresses or networks of [load balancers](../guides/load-balancers.md), which must send a PROXY header."`
	MaxConnections int      `toml:"max_connections" doc:"Maximum concurrent sessions."`
	MaxPerAddress  int      `toml:"max_per_address" doc:"Maximum sessions per address; 0 for no limit."`
	MaxPerUser     int      `toml:"max_per_user" doc:"Maximum sessions per user; 0 for no limit."`
	IdleTimeout    Duration `toml:"idle_timeout" doc:"Idle timeout. A backend with a shorter one closes the session earlier."`
	Subfolders     bool     `toml:"popsubfolders" doc:"Let USER name+FOLDER open a folder. Cyrus: popsubfolders."`
}

// Sieve is the ManageSieve frontend.
type Sieve struct {
	Listen         []string `toml:"listen" doc:"Addresses with STARTTLS."`
	Proxies        []string `toml:"proxies" doc:"Addresses or networks of [load balancers](../guides/load-balancers.md), which must send a PROXY header."`
	MaxConnections int      `toml:"max_connections" doc:"Maximum concurrent sessions."`
	MaxPerAddress  int      `toml:"max_per_address" doc:"Maximum sessions per address; 0 for no limit."`
	MaxPerUser     int      `toml:"max_per_user" doc:"Maximum sessions per user; 0 for no limit."`
	IdleTimeout    Duration `toml:"idle_timeout" doc:"Idle timeout. A backend with a shorter one closes the session earlier."`
	Referrals      bool     `toml:"referrals" doc:"Send users to backends that have a public name. Cyrus: sieve_allowreferrals."`
	ReferralsOn    []string `toml:"referrals_on" doc:"Send referrals only on these listen addresses. Empty: on all."`
}

// NNTP is the frontend for newsreaders.
type NNTP struct {
	Listen         []string `toml:"listen" doc:"Addresses with STARTTLS. Default: none."`
	ListenTLS      []string `toml:"listen_tls" doc:"Addresses with implicit TLS."`
	Proxies        []string `toml:"proxies" doc:"Addresses or networks of [load balancers](../guides/load-balancers.md), which must send a PROXY header."`
	Prefix         string   `toml:"newsprefix" doc:"Prefix of the mailboxes that are newsgroups, as on the backends. Cyrus: newsprefix."`
	MaxConnections int      `toml:"max_connections" doc:"Maximum concurrent sessions."`
	MaxPerAddress  int      `toml:"max_per_address" doc:"Maximum sessions per address; 0 for no limit."`
	MaxPerUser     int      `toml:"max_per_user" doc:"Maximum sessions per user; 0 for no limit."`
	IdleTimeout    Duration `toml:"idle_timeout" doc:"Idle timeout. Cyrus: nntptimeout."`
}

// LMTP is delivery.
type LMTP struct {
	Listen          []string `toml:"listen" doc:"Addresses with STARTTLS, and paths of Unix sockets. Any process that can open a socket may deliver."`
	ListenTrusted   []string `toml:"listen_trusted" doc:"Addresses on which any client may deliver without authentication. Wildcard addresses are not allowed; use trusted_networks instead."`
	ListenTLS       []string `toml:"listen_tls" doc:"Addresses with implicit TLS."`
	Socket          Socket   `toml:"socket" doc:"The Unix sockets for delivery."`
	Proxies         []string `toml:"proxies" doc:"Addresses or networks of [load balancers](../guides/load-balancers.md), which must send a PROXY header."`
	Hostname        string   `toml:"hostname" doc:"Name in the greeting and in Received. Default: the host name."`
	TrustedNetworks []string `toml:"trusted_networks" doc:"Addresses or prefixes of MTAs that need not log in."`
	Admins          []string `toml:"admins" doc:"Users, or group:NAME, who may deliver after logging in, in addition to users.admins. Cyrus: lmtp_admins."`
	SoftNoAuth      bool     `toml:"soft_noauth" doc:"Obsolete, and ignored: unauthenticated MTAs always get a temporary failure."`
	MaxConnections  int      `toml:"max_connections" doc:"Maximum concurrent connections."`
	MaxPerAddress   int      `toml:"max_per_address" doc:"Maximum connections per address; loopback is not counted."`
	MaxBackend      int      `toml:"max_backend_connections" doc:"Maximum connections to one backend. Divide the maxchild of its lmtpd among the frontends."`
	MaxHeld         int      `toml:"max_held" doc:"Maximum deliveries that [wait for an automatic failover](../guides/automatic-failover.md#mail-during-a-failover); 0 for none. For MTAs on other hosts, the frontends share it equally. Keep it below the MTA's limit of LMTP sessions."`
	MaxRecipients   int      `toml:"max_recipients" doc:"Maximum recipients per message."`
	MaxMessage      int64    `toml:"max_message" doc:"Maximum message size in bytes; 0 leaves the limit to each backend."`
	Fold            bool     `toml:"fold" doc:"Break message lines longer than 998 bytes. By default they are delivered unchanged."`
	RcptCheck       string   `toml:"rcpt_check" doc:"How RCPT is checked: map, or backend. With backend, the MTA learns of a full mailbox before it sends the message, but a backend process is occupied meanwhile."`
	DeferUnknown    bool     `toml:"defer_unknown" doc:"Defer mail for unknown recipients instead of bouncing it, in LMTP and in MTA lookups. Useful during a migration."`
	UnknownBackend  string   `toml:"unknown_user_backend" doc:"Servername of the backend that creates mailboxes when mail arrives for an unknown user. Cyrus: autocreate_post on that backend."`
	Catchall        string   `toml:"catchall" doc:"User who gets mail for unknown recipients. Cyrus: lmtp_catchall_mailbox."`
	PostUser        string   `toml:"postuser" doc:"Local part that addresses shared mailboxes: postuser+mailbox. Cyrus: postuser."`
	Downcase        bool     `toml:"downcase_rcpt" doc:"Convert recipients to lower case. Cyrus: lmtp_downcase_rcpt."`
	Fuzzy           bool     `toml:"fuzzy_mailbox_match" doc:"Ignore case, spaces, \"-\" and \"_\" in names of shared mailboxes. Cyrus: lmtp_fuzzy_mailbox_match."`
	MaxSpool        int64    `toml:"max_spool" doc:"Maximum total size of the messages in spool_dir, in bytes. Beyond it, mail is deferred."`
	SpoolDir        string   `toml:"spool_dir" doc:"Directory for messages too large for memory. Default: the system's for temporary files."`
	Trace           bool     `toml:"trace" doc:"Add a Received field."`
	SyntheticID     bool     `toml:"synthetic_message_id" doc:"Obsolete, and ignored: frontends always [recognize a repeated delivery](duplicates.md)."`
	IdleTimeout     Duration `toml:"idle_timeout" doc:"Idle timeout between an MTA's commands."`
	DataTimeout     Duration `toml:"data_timeout" doc:"Idle timeout while an MTA sends a message."`
	HandlingTimeout Duration `toml:"handling_timeout" doc:"Time limit from the end of a message to its last reply. Keep it below the MTA's timeout, which is 10m in Postfix (lmtp_data_done_timeout) and Exim (final_timeout), or the MTA sends the message again."`
	EnvelopeTimeout Duration `toml:"envelope_timeout" doc:"Timeout for a backend's replies before it has the message."`
	OutcomeTimeout  Duration `toml:"outcome_timeout" doc:"Timeout for a backend's replies after it has the message."`
}

// Socket is the file of a unix socket.
type Socket struct {
	Mode  string   `toml:"mode" doc:"Its permissions, in octal."`
	Owner string   `toml:"owner" doc:"Its owner, by name or number. Default: the user that murderd runs as."`
	Group string   `toml:"group" doc:"Its group. Default: that of the process, or of a directory with the set-group-ID bit."`
	Users []string `toml:"users" doc:"Users who may connect, by name or number, as a further restriction of mode. Empty: no restriction. Linux only."`
}

// Socketmap answers the MTA.
type Socketmap struct {
	Listen         []string         `toml:"listen" doc:"Addresses and paths of Unix sockets. There is no authentication, so keep them private, or set allowed_networks."`
	Allowed        []string         `toml:"allowed_networks" doc:"Addresses or prefixes that may connect over TCP, also to the tables. Empty allows all."`
	Socket         Socket           `toml:"socket" doc:"The Unix sockets for lookups, also those of the tables."`
	Domains        []string         `toml:"domains" doc:"All mail domains of the site. Lookups find no address in any other. If it is empty, recipient checks allow every domain, and [the transport map](../../deploy/postfix/README.md#route-mail-with-a-transport-map) routes only namespace.defaultdomain and mailboxes in virtual domains."`
	ProxyTransport string           `toml:"proxy_transport" doc:"Value of the transport-proxy map: how the MTA reaches this node's LMTP server. The transport map also returns it for users who are being moved, and for backends with synchronous replication; if it is empty, the first address of lmtp.listen_trusted. Example: lmtp:unix:/run/murder/lmtp.sock."`
	MaxConnections int              `toml:"max_connections" doc:"Maximum concurrent connections."`
	Tables         map[string]Table `toml:"tables" doc:"One map in Postfix's tcp_table protocol: mailbox, mailbox-strict, transport, transport-proxy or backend."`
}

// Table is a listener for one map.
type Table struct {
	Listen []string `toml:"listen" doc:"Addresses and paths of Unix sockets."`
}

// Gossip is how nodes tell one another that they live.
type Gossip struct {
	Listen string `toml:"listen" doc:"Address for UDP and TCP; others reach it at the host of the cluster address. \"\" for no gossip."`
}

// Default returns the defaults for a role.
func Default(role string) *Config {
	c := &Config{
		Node: Node{ID: shortHost(), Role: role, DataDir: "/var/lib/murder", DrainTimeout: seconds(30)},
		Cluster: Cluster{Listen: ":7401", Timing: "lan", Voters: 3, PromoteAfter: seconds(10), SnapshotInterval: seconds(60),
			SnapshotThreshold: 8192, TrailingLogs: 32768, AutoFinalize: "24h", ReadyTimeout: seconds(10)},
		Gossip:  Gossip{Listen: ":7402"},
		Admin:   Admin{Socket: DefaultSocket, Listen: "127.0.0.1:7403"},
		Console: Console{Listen: []string{defaultConsole}},
		Backup:  Backup{Every: seconds(3600), Keep: 48, Mail: defaultMailBackup()},
		Log:     Log{Level: "info", Format: "text"},
		TLS:     TLS{MinVersion: "1.2"},
		Users:   Users{AdminScope: "domain", Kerberos: Kerberos{Name: "%n"}, Certificate: []string{"email", "cn"}, RememberOutage: seconds(3600), Pause: seconds(3), Failures: 20, FailureEvery: seconds(30)},
		Namespace: Namespace{UnixHierarchy: true, Alt: true, UserPrefix: "Other Users", SharedPrefix: "Shared Folders", AltPrefix: "Alt Folders", DeletedPrefix: "DELETED",
			LowerUsers: true, CalendarPrefix: "#calendars", AddressbookPrefix: "#addressbooks", DrivePrefix: "#drive", NotificationsPrefix: "#notifications",
			JMAPUpload: "#jmap", JMAPSubmission: "#jmapsubmission", JMAPPush: "#jmappushsubscription", JMAPNotification: "#jmapnotification", SieveFolder: "#sieve"},
		Backends: Backends{Default: Backend{TLS: "starttls", Verify: "ca"}},
		MUPDATE: MUPDATE{Upstream: "murder", Replay: "suspect", ConflictBrake: 20, MaxConnections: 4096,
			LoginTimeout: seconds(60), IdleTimeout: seconds(3 * 3600), CommandTimeout: seconds(10)},
		Migration:   Migration{TLS: "none"},
		Move:        defaultMove(),
		Replication: defaultReplication(),
		Reconcile:   Reconcile{Every: seconds(3600)},
		Keepalive:   Keepalive{Idle: seconds(180), Interval: seconds(60), Count: 10},
		IMAP: IMAP{MaxConnections: 20000, LoginTimeout: seconds(60), IdleTimeout: seconds(32 * 60), WarmFor: seconds(20), ResumeFor: seconds(300), ProbeInterval: Interval(seconds(60)),
			Placement: "least-mailboxes", SpecialUse: true},
		POP3:  POP3{MaxConnections: 10000, IdleTimeout: seconds(2100)},
		Sieve: Sieve{MaxConnections: 10000, IdleTimeout: seconds(2100)},
		NNTP:  NNTP{MaxConnections: 10000, IdleTimeout: seconds(600)},
		HTTP:  HTTP{MaxConnections: 10000, IdleTimeout: seconds(300)},
		LMTP: LMTP{TrustedNetworks: []string{"127.0.0.0/8", "::1"}, MaxConnections: 500, MaxPerAddress: 150, MaxBackend: 10, MaxHeld: 100, MaxRecipients: 1000, MaxSpool: 2 << 30, RcptCheck: "map", Downcase: true,
			Socket: Socket{Mode: "0660"}, Trace: true, IdleTimeout: seconds(300), DataTimeout: seconds(180), HandlingTimeout: seconds(540),
			EnvelopeTimeout: seconds(60), OutcomeTimeout: seconds(300)},
		Trace:     Trace{Keep: seconds(7 * 24 * 3600), MaxSize: 1 << 30},
		SMTPAuth:  SMTPAuth{MaxConnections: 1000},
		Socketmap: Socketmap{MaxConnections: 1000, Socket: Socket{Mode: "0660"}},
	}
	switch role {
	case Agent:
		c.MUPDATE.Listen = []string{"127.0.0.1:3905"}
	default:
		c.MUPDATE.Listen = []string{":3905"}
	}
	if c.Serves() {
		c.IMAP.Listen, c.IMAP.ListenTLS = []string{":143"}, []string{":993"}
		c.POP3.Listen, c.POP3.ListenTLS = []string{":110"}, []string{":995"}
		c.Sieve.Listen = []string{":4190"}
		c.LMTP.Listen = []string{"127.0.0.1:24", "/run/murder/lmtp.sock"}
		c.Socketmap.Listen = []string{"127.0.0.1:7404"}
	}
	return c
}

// Serves reports whether the role has mail frontends.
func (c *Config) Serves() bool { return c.Node.Role == Frontend || c.Node.Role == Both }

// Votes reports whether the role takes part in decisions.
func (c *Config) Votes() bool { return c.Node.Role == Coordinator || c.Node.Role == Both }

func shortHost() string {
	host, err := os.Hostname()
	if err != nil {
		return "node"
	}
	host, _, _ = strings.Cut(host, ".")
	return host
}

// Duration is a time.Duration written as "1h30m" or "500ms". It is a structure so that a number
// without a unit is not taken for nanoseconds.
type Duration struct{ time.Duration }

func seconds(n int) Duration { return Duration{time.Duration(n) * time.Second} }

// UnmarshalText implements encoding.TextUnmarshaler.
func (d *Duration) UnmarshalText(text []byte) error {
	v, err := time.ParseDuration(string(text))
	if err != nil {
		return &valueError{string(text), fmt.Sprintf("%q is not a duration: write it like \"500ms\", \"10s\" or \"1h30m\"", text)}
	}
	if v < 0 {
		return fmt.Errorf("%q is negative", text)
	}
	d.Duration = v
	return nil
}

// MarshalText implements encoding.TextMarshaler.
func (d Duration) MarshalText() ([]byte, error) { return []byte(d.String()), nil }

// String writes the duration without empty parts: 1h, not 1h0m0s.
func (d Duration) String() string {
	s := d.Duration.String()
	if strings.HasSuffix(s, "m0s") {
		s = strings.TrimSuffix(s, "0s")
	}
	if strings.HasSuffix(s, "h0m") {
		s = strings.TrimSuffix(s, "0m")
	}
	return s
}
