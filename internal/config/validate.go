package config

import (
	"errors"
	"fmt"
	"io/fs"
	"maps"
	"net"
	"net/netip"
	"os"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"time"
)

// checker collects problems.
type checker struct{ problems Problems }

func (k *checker) add(key, hint, format string, args ...any) {
	k.problems = append(k.problems, Problem{Key: key, Hint: hint, Message: fmt.Sprintf(format, args...)})
}

func (k *checker) oneOf(key, value string, allowed ...string) {
	if !slices.Contains(allowed, value) {
		last := len(allowed) - 1
		k.add(key, "", "%q is not valid: want %s or %s", value, strings.Join(allowed[:last], ", "), allowed[last])
	}
}

func (k *checker) atLeast(key string, value, least int) {
	if value < least {
		k.add(key, "", "%d is too small: want %d or more", value, least)
	}
}

// Mechanisms by which clients log in here, and by which we log in at backends.
var (
	serverMechs = []string{"GSSAPI", "SCRAM-SHA-256-PLUS", "SCRAM-SHA-1-PLUS", "SCRAM-SHA-256", "SCRAM-SHA-1", "EXTERNAL", "OAUTHBEARER", "XOAUTH2", "PLAIN", "LOGIN"}
	clientMechs = []string{"SCRAM-SHA-256", "SCRAM-SHA-1", "EXTERNAL", "PLAIN"}
)

// mechs checks a list of mechanisms, of which unknown ones have always been passed over at start.
func (k *checker) mechs(key string, values, known []string) {
	from := len(k.problems)
	for _, mech := range values {
		k.oneOf(key, strings.ToUpper(mech), known...)
	}
	for i := from; i < len(k.problems); i++ {
		k.problems[i].Tolerated = true
	}
}

// address checks host:port; a path is allowed where unix sockets are.
func (k *checker) address(key, value string, unix bool) {
	if unix && strings.HasPrefix(value, "/") {
		return
	}
	_, port, err := net.SplitHostPort(value)
	if n, convErr := strconv.Atoi(port); err != nil || convErr != nil || n < 0 || n > 65535 {
		want := `"host:port" or ":port"`
		if unix {
			want += ` or the path of a unix socket`
		}
		k.add(key, "", "%q is not an address: want %s", value, want)
	}
}

func (k *checker) addresses(key string, values []string, unix bool) {
	for _, v := range values {
		k.address(key, v, unix)
	}
}

func (k *checker) prefixes(key string, values []string) {
	for _, v := range values {
		if _, err := ParsePrefix(v); err != nil {
			k.add(key, "", "%q is not an address: want one like 10.0.0.5 or a prefix like 10.0.0.0/24", v)
		}
	}
}

// missingHint says what to do about a file that cannot be read.
const missingHint = "create it, or correct the path"

// unreadableHint says what to do about one that is there.
const unreadableHint = "the user that murderd runs as must be able to read it, and to enter the directories above (chgrp, chmod g+r)"

// readable checks that a file named by a key can be read.
func (k *checker) readable(key, file string) {
	if file == "" {
		return
	}
	f, err := os.Open(file)
	if err != nil {
		hint := missingHint
		if errors.Is(err, fs.ErrPermission) {
			hint = unreadableHint
		}
		k.add(key, hint, "cannot read %s: %v", file, underlying(err))
		return
	}
	f.Close()
}

// directory checks that a key names a directory.
func (k *checker) directory(key, dir string) {
	info, err := os.Stat(dir)
	switch {
	case err != nil:
		k.add(key, missingHint, "cannot use %s: %v", dir, underlying(err))
	case !info.IsDir():
		k.add(key, "", "%s is not a directory", dir)
	}
}

func underlying(err error) error {
	if pe, ok := err.(*os.PathError); ok {
		return pe.Err
	}
	return err
}

// secret checks a pair of KEY_file and KEY.
func (k *checker) secret(prefix, file, plain string, development bool) {
	switch {
	case file != "" && plain != "":
		k.add(prefix+".password", "remove one", "cannot be combined with password_file")
	case plain != "" && !development:
		k.add(prefix+".password", "put it in a file that only murderd can read, and set password_file to that file", "secrets do not belong in this file")
	}
	k.readable(prefix+".password_file", file)
}

var nodeID = regexp.MustCompile(`^[A-Za-z0-9][A-Za-z0-9._-]{0,62}$`)

// validate checks everything that can be known without starting. Files that are named must be there.
func (c *Config) validate() Problems {
	k := &checker{}
	c.Keepalive.validate(k)
	c.Trace.validate(k)
	k.oneOf("node.role", c.Node.Role, Coordinator, Frontend, Both, Agent)
	if !nodeID.MatchString(c.Node.ID) {
		k.add("node.id", "", "%q is not valid: want 1 to 63 letters, digits, \".\", \"-\" and \"_\", starting with a letter or digit", c.Node.ID)
	}
	if c.Node.Zone != "" && !nodeID.MatchString(c.Node.Zone) {
		k.add("node.zone", "", "%q is not valid: want 1 to 63 letters, digits, \".\", \"-\" and \"_\", starting with a letter or digit", c.Node.Zone)
	}
	if c.Node.DataDir == "" {
		k.add("node.data_dir", "specify a directory that only murderd uses, such as /var/lib/murder", "is empty")
	}
	c.validateCluster(k)
	if c.Backup.Dir != "" {
		k.directory("backup.dir", c.Backup.Dir)
		k.atLeast("backup.keep", c.Backup.Keep, 1)
		if c.Backup.Every.Duration < time.Minute {
			k.add("backup.every", "", "%v is too short: want 1m or more", c.Backup.Every)
		}
	}
	c.validateMailBackup(k)
	k.oneOf("log.level", c.Log.Level, "debug", "info", "warn", "error")
	k.oneOf("log.format", c.Log.Format, "text", "json")
	c.validateTLS(k)
	c.validateConsole(k)
	c.validateUsers(k)
	c.validateBackends(k)
	c.validateMove(k)
	c.validateReconcile(k)
	c.validateFailover(k)
	c.validateReplication(k)
	c.validateMUPDATE(k)
	c.validateMigration(k)
	c.validateFrontends(k)
	c.validateReferrals(k)
	c.validateListeners(k)
	return k.problems
}

func (c *Config) validateCluster(k *checker) {
	k.address("cluster.listen", c.Cluster.Listen, false)
	if c.Cluster.Advertise != "" {
		k.address("cluster.advertise", c.Cluster.Advertise, false)
		host, _, _ := net.SplitHostPort(c.Cluster.Advertise)
		if ip := net.ParseIP(host); ip != nil && ip.IsUnspecified() {
			k.add("cluster.advertise", "use the address at which other nodes reach this host", "%q cannot be dialled by other nodes", c.Cluster.Advertise)
		}
	}
	if c.Gossip.Listen != "" {
		k.address("gossip.listen", c.Gossip.Listen, false)
	}
	k.oneOf("cluster.timing", c.Cluster.Timing, "lan", "lan-fast", "wan")
	if !slices.Contains([]int{1, 3, 5}, c.Cluster.Voters) {
		k.add("cluster.voters", "an even number tolerates no more failures than the odd one below it", "%d is not valid: want 1, 3 or 5", c.Cluster.Voters)
	}
	if d := c.Cluster.SnapshotInterval; d.Duration > 0 && d.Duration < 5*time.Millisecond { // raft.ValidateConfig
		k.add("cluster.snapshot_interval", "", "%s is too short: want 5ms or more", d)
	}
	c.validateBootstrap(k)
	if a := c.Cluster.AutoFinalize; a != "now" && a != "never" {
		if d, err := time.ParseDuration(a); err != nil || d < 0 {
			k.add("cluster.auto_finalize", "", "%q is not valid: want a duration such as 24h, now or never", a)
		}
	}
	if c.Admin.Socket == "" && c.Admin.Listen == "" {
		k.add("admin.socket", "murderctl could not reach this node", "is empty, and so is admin.listen")
	}
	if c.Admin.Socket != "" && (!strings.HasPrefix(c.Admin.Socket, "/") || len(c.Admin.Socket) > 100) {
		k.add("admin.socket", "", "%q is not a valid socket path: want an absolute path of at most 100 bytes", c.Admin.Socket)
	}
	if c.Admin.Listen != "" {
		k.address("admin.listen", c.Admin.Listen, false)
	}
}

func (c *Config) validateBootstrap(k *checker) {
	n, peers := c.Cluster.BootstrapExpect, c.Cluster.BootstrapPeers
	switch {
	case n == 0 && len(peers) == 0:
		return
	case !slices.Contains([]int{1, 3, 5}, n):
		k.add("cluster.bootstrap_expect", "an even number tolerates no more failures than the odd one below it", "%d is not valid: want 1, 3 or 5", n)
	case n != len(peers):
		k.add("cluster.bootstrap_peers", "list all coordinators, including this one", "lists %d coordinators, but cluster.bootstrap_expect is %d", len(peers), n)
	}
	for _, p := range peers {
		k.address("cluster.bootstrap_peers", p, false)
	}
	switch {
	case c.Cluster.BootstrapSecret != "":
	case c.Votes():
		k.add("cluster.bootstrap_secret_file", "generate a secret with \"openssl rand -hex 32\" and use it on every coordinator", "is not set")
	case c.Cluster.FrontendSecret == "":
		k.add("cluster.bootstrap_frontend_secret_file", "copy the file that this key names on the coordinators", "is not set")
	}
	k.readable("cluster.bootstrap_frontend_secret_file", c.Cluster.FrontendSecret)
	k.readable("cluster.bootstrap_secret_file", c.Cluster.BootstrapSecret)
}

func (c *Config) validateTLS(k *checker) {
	k.oneOf("tls.min_version", c.TLS.MinVersion, "1.2", "1.3")
	if (c.TLS.CertFile == "") != (c.TLS.KeyFile == "") {
		k.add("tls.cert_file", "set both or neither", "needs tls.key_file, and vice versa")
	}
	k.readable("tls.cert_file", c.TLS.CertFile)
	k.readable("tls.key_file", c.TLS.KeyFile)
	k.readable("tls.client_ca_file", c.TLS.ClientCAFile)
	if c.TLS.TrustProxies && c.TLS.RequireClientCert {
		k.add("tls.trust_proxies", "let the load balancer pass TLS through", "would admit clients without the certificate that tls.require_client_cert demands")
	}
	if c.TLS.RequireClientCert && c.TLS.ClientCAFile == "" {
		k.add("tls.client_ca_file", "name the CAs that issue client certificates", "is not set, but tls.require_client_cert is")
	}
}

func (c *Config) validateUsers(k *checker) {
	if c.Serves() && len(c.Users.sources()) == 0 && len(c.Users.OIDC) == 0 {
		k.add("users.file", `"murderctl user add --file F NAME" makes one`, "no user could log in: none of users.file, users.ldap, users.sql, users.saslauthd and users.passthrough is set")
	}
	if c.Users.Saslauthd != "" && c.Users.PassThrough {
		k.add("users.passthrough", "unset one of them", "would never be used: users.saslauthd accepts or rejects every login first")
	}
	k.mechs("users.mechs", c.Users.Mechs, serverMechs)
	c.Users.validateSources(k)
	k.readable("users.file", c.Users.File)
	k.readable("users.groups_file", c.Users.GroupsFile)
	k.readable("users.passwd_file", c.Users.PasswdFile)
	k.atLeast("users.failures", c.Users.Failures, 1)
}

func (c *Config) validateBackends(k *checker) {
	c.validateBackend(k, "backends.default", c.Backends.Default, true)
	for _, name := range slices.Sorted(maps.Keys(c.Backends.Servers)) {
		c.validateBackend(k, keyPath([]string{"backends", "servers", name}), c.Backends.Servers[name], false)
	}
	if c.Serves() && c.Backends.Default.Authname == "" && len(c.Backends.Servers) == 0 {
		k.add("backends.default.authname", "specify an identity that is listed in proxyservers in the backends' imapd.conf", "is not set, so the frontend cannot log in to any backend")
	}
}

func (c *Config) validateBackend(k *checker, prefix string, b Backend, whole bool) {
	if whole || b.TLS != "" {
		k.oneOf(prefix+".tls", b.TLS, "starttls", "implicit", "none")
	}
	if whole || b.Verify != "" {
		k.oneOf(prefix+".verify", b.Verify, "ca", "name", "pin", "none")
	}
	for _, port := range []struct {
		key string
		n   int
	}{{"imap", b.IMAP}, {"lmtp", b.LMTP}, {"pop3", b.POP3}, {"sieve", b.Sieve}, {"nntp", b.NNTP}, {"http", b.HTTP}, {"csync", b.CSync}} {
		if port.n < 0 || port.n > 65535 {
			k.add(prefix+"."+port.key, "", "%d is not a port: want 1 to 65535", port.n)
		}
	}
	k.mechs(prefix+".mechs", b.Mechs, clientMechs)
	if b.Bind != "" {
		if _, err := netip.ParseAddr(b.Bind); err != nil {
			k.add(prefix+".bind", "", "%q is not an address: want an address of this host", b.Bind)
		}
	}
	if b.Verify == "pin" && len(b.Pins) == 0 {
		k.add(prefix+".pins", "", "is empty, but verify = \"pin\" needs one")
	}
	k.readable(prefix+".ca_file", b.CAFile)
	k.readable(prefix+".cert_file", b.CertFile)
	k.readable(prefix+".key_file", b.KeyFile)
	k.secret(prefix, b.PasswordFile, b.Password, c.Node.Development)
}

func (c *Config) validateMUPDATE(k *checker) {
	m := &c.MUPDATE
	k.addresses("mupdate.listen", m.Listen, false)
	k.addresses("mupdate.listen_tls", m.ListenTLS, false)
	if len(m.ListenTLS) > 0 && c.TLS.CertFile == "" {
		k.add("mupdate.listen_tls", "set tls.cert_file and tls.key_file", "needs a certificate")
	}
	k.prefixes("mupdate.proxies", m.Proxies)
	for _, mech := range m.Mechs {
		k.oneOf("mupdate.mechs", strings.ToUpper(mech), "SCRAM-SHA-256-PLUS", "SCRAM-SHA-1-PLUS", "SCRAM-SHA-256", "SCRAM-SHA-1", "EXTERNAL", "PLAIN", "LOGIN")
	}
	k.oneOf("mupdate.replay", m.Replay, "suspect", "all", "off")
	k.atLeast("mupdate.max_connections", m.MaxConnections, 1)
	for _, name := range slices.Sorted(maps.Keys(m.Identities)) {
		id, prefix := m.Identities[name], keyPath([]string{"mupdate", "identities", name})
		if id.Role != "" {
			k.oneOf(prefix+".role", id.Role, "reader", "backend", "admin")
		}
		if id.Order != "" {
			k.oneOf(prefix+".order", id.Order, "dbname", "octet", "mboxsort")
		}
		if len(id.Servers) > 0 && id.Role != "backend" {
			k.add(prefix+".servers", "set role = \"backend\"", "applies only to backends")
		}
		if id.Unified && (id.Role != "backend" || len(id.Servers) == 0 && !m.bindsPeers()) {
			k.add(prefix+".unified", "set role = \"backend\" and servers, here or in mupdate.peers", "needs the names of these servers")
		}
		k.secret(prefix, id.PasswordFile, id.Password, c.Node.Development)
		k.readable(prefix+".second_password_file", id.SecondPasswordFile)
		if id.PasswordFile == "" && id.Password == "" && c.TLS.ClientCAFile == "" {
			k.add(prefix+".password_file", "specify a file that contains the password, or set tls.client_ca_file for certificates", "is not set, so %s could not log in", name)
		}
	}
	for _, prefix := range slices.Sorted(maps.Keys(m.Peers)) {
		key := keyPath([]string{"mupdate", "peers", prefix})
		if _, err := ParsePrefix(prefix); err != nil {
			k.add(key, "", "%q is not an address: want one like 10.0.0.5 or a prefix like 10.0.0.0/24", prefix)
		}
		if o := m.Peers[prefix].Order; o != "" {
			k.oneOf(key+".order", o, "dbname", "octet", "mboxsort")
		}
	}
}

// bindsPeers reports whether any address is bound to servers.
func (m *MUPDATE) bindsPeers() bool {
	for _, p := range m.Peers {
		if len(p.Servers) > 0 {
			return true
		}
	}
	return false
}

func (c *Config) validateFrontends(k *checker) {
	k.prefixes("imap.proxies", c.IMAP.Proxies)
	k.oneOf("imap.placement", c.IMAP.Placement, "least-mailboxes", "round-robin", "random", "weighted",
		"explicit",
		"freespace-most", "freespace-percent-most", "freespace-percent-weighted", "freespace-percent-weighted-delta")
	for _, name := range slices.Sorted(maps.Keys(c.IMAP.Place)) {
		rule, key := c.IMAP.Place[name], keyPath([]string{"imap", "place", name})
		if len(rule.On) == 0 {
			k.add(key+".on", "list the backends", "is empty")
		}
		if _, err := regexp.Compile(rule.Match); err != nil {
			k.add(key+".match", "", "%v", err)
		}
	}
	c.validateLMTP(k)
	k.prefixes("pop3.proxies", c.POP3.Proxies)
	k.prefixes("sieve.proxies", c.Sieve.Proxies)
	k.prefixes("nntp.proxies", c.NNTP.Proxies)
	k.prefixes("http.proxies", c.HTTP.Proxies)
	k.addresses("socketmap.listen", c.Socketmap.Listen, true)
	k.prefixes("socketmap.allowed_networks", c.Socketmap.Allowed)
	k.mailDomains("socketmap.domains", c.Socketmap.Domains)
	k.socket("socketmap.socket", &c.Socketmap.Socket)
	for _, name := range slices.Sorted(maps.Keys(c.Socketmap.Tables)) {
		key := keyPath([]string{"socketmap", "tables", name})
		k.oneOf(key, name, "mailbox", "mailbox-strict", "transport", "transport-proxy", "backend")
		k.addresses(key+".listen", c.Socketmap.Tables[name].Listen, true)
	}
	c.validateSMTPAuth(k)
	c.validateFrontendListeners(k)
}

func (c *Config) validateLMTP(k *checker) {
	l := &c.LMTP
	k.addresses("lmtp.listen", l.Listen, true)
	k.addresses("lmtp.listen_trusted", l.ListenTrusted, true)
	for _, addr := range slices.Concat(l.Listen, l.ListenTrusted, l.ListenTLS) {
		if _, port, _ := net.SplitHostPort(addr); port == "25" {
			k.add("lmtp.listen", "use 24 or 2003", "LMTP must not be served on SMTP's port (RFC 2033 section 5)")
		}
	}
	for _, addr := range l.ListenTrusted {
		if host, _, err := net.SplitHostPort(addr); err == nil && (host == "" || net.ParseIP(host).IsUnspecified()) {
			k.add("lmtp.listen_trusted", "specify one address, or use lmtp.listen and lmtp.trusted_networks",
				"%q would accept mail from anyone who can reach this host", addr)
		}
	}
	k.socket("lmtp.socket", &l.Socket)
	k.atLeast("lmtp.max_per_address", l.MaxPerAddress, 1)
	k.atLeast("lmtp.max_backend_connections", l.MaxBackend, 1)
	k.atLeast("lmtp.max_held", l.MaxHeld, 0)
	k.atLeast("lmtp.max_spool", int(l.MaxSpool), 1<<20)
	k.oneOf("lmtp.rcpt_check", l.RcptCheck, "map", "backend")
	k.prefixes("lmtp.trusted_networks", l.TrustedNetworks)
	k.prefixes("lmtp.proxies", l.Proxies)
	k.longEnough("lmtp.idle_timeout", l.IdleTimeout)
	k.longEnough("lmtp.data_timeout", l.DataTimeout)
	k.longEnough("lmtp.handling_timeout", l.HandlingTimeout)
	k.longEnough("lmtp.envelope_timeout", l.EnvelopeTimeout)
	k.longEnough("lmtp.outcome_timeout", l.OutcomeTimeout)
}

func (k *checker) longEnough(key string, d Duration) {
	if d.Duration < time.Second {
		k.add(key, "", "%s is too short: want 1s or more", d)
	}
}

// socket checks what is said about a unix socket; who its users are is found out when it is made.
func (k *checker) socket(key string, s *Socket) {
	if _, err := s.FileMode(); err != nil {
		k.add(key+".mode", "", "%q is not a file mode: want octal digits such as 0660", s.Mode)
	}
}

// FileMode returns the mode.
func (s *Socket) FileMode() (os.FileMode, error) {
	n, err := strconv.ParseUint(s.Mode, 8, 9)
	return os.FileMode(n), err
}

// Loopback reports whether only this machine reaches an address.
func Loopback(addr string) bool {
	host, _, err := net.SplitHostPort(addr)
	if err != nil {
		return false
	}
	ip := net.ParseIP(host)
	return host == "localhost" || ip != nil && ip.IsLoopback()
}

// ParsePrefix reads an address or a prefix.
func ParsePrefix(s string) (netip.Prefix, error) {
	if addr, err := netip.ParseAddr(s); err == nil {
		return netip.PrefixFrom(addr, addr.BitLen()), nil
	}
	return netip.ParsePrefix(s)
}
