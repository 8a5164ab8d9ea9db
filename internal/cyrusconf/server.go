// Package cyrusconf is the one source of a backend's imapd.conf and cyrus.conf, for Cyrus 3.2 to 3.12. The commands, the
// manual, the example site and the test rigs all take their lines from it. It does no I/O.
package cyrusconf

import (
	"fmt"
	"net"
	"regexp"
	"strconv"
	"strings"
	"unicode"

	"murder/internal/mbox"
)

// Defaults of a Server's fields.
const (
	AgentMUPDATE  = "127.0.0.1:3905" // an agent's default mupdate.listen
	AgentSyncHost = "127.0.0.1"
	AgentSyncPort = "2006"
	ProxyName     = "murder"
	CertPath      = "/etc/cyrus/cert.pem"
	KeyPath       = "/etc/cyrus/key.pem"
	PushPath      = "/usr/local/sbin/murder-push"
)

// Server describes a backend or a replica. An empty field has the value that suits Debian's packages and a local agent.
type Server struct {
	Name string `json:"name"`

	MUPDATEServer string `json:"mupdate_server,omitempty"` // host:port
	// MUPDATE is the server's own login, for replication too. Its name defaults to Name.
	MUPDATE Login `json:"mupdate,omitzero"`
	// Proxy is the frontends' login, "murder" by default. Its password belongs in the SASL database, and in neither file.
	Proxy Login `json:"proxy,omitzero"`
	// Admin is the login of coordinators and other backends (move.authname). Without it, Proxy is an administrator.
	Admin Login `json:"admin,omitzero"`

	// Namespace is that of the frontends, or nil if it is unknown.
	Namespace *mbox.Namespace `json:"namespace,omitempty"`
	TLS       TLS             `json:"tls,omitzero"`
	Listen    Listen          `json:"listen,omitzero"`
	// Replication is nil unless the server is one of a pair. Both servers get the same lines.
	Replication *Replication `json:"replication,omitempty"`
	Outgoing    Outgoing     `json:"outgoing,omitzero"`
	Paths       Paths        `json:"paths,omitzero"`
	// PushOnce runs ctl_mboxlist without PushScript, so that a failed push is not retried.
	PushOnce bool `json:"push_once,omitempty"`
}

// Login is a SASL identity. The options for an empty password are omitted.
type Login struct {
	Name     string `json:"name,omitempty"`
	Password string `json:"password,omitempty"`
}

// TLS is how frontends protect their connections to the server.
type TLS struct {
	Mode string `json:"mode,omitempty"` // as in backends.tls; the default is STARTTLS
	Cert string `json:"cert,omitempty"`
	Key  string `json:"key,omitempty"`
}

// Values of TLS.Mode that change the configuration.
const (
	TLSNone     = "none"
	TLSImplicit = "implicit"
)

// Listen has each service's port, or host:port.
type Listen struct {
	IMAP  string `json:"imap,omitempty"`
	POP3  string `json:"pop3,omitempty"`
	Sieve string `json:"sieve,omitempty"`
	LMTP  string `json:"lmtp,omitempty"`
	Sync  string `json:"csync,omitempty"`
}

// Replication is how the server reaches the relay.
type Replication struct {
	// Agentless means that Host names the coordinators.
	Agentless bool   `json:"agentless,omitempty"`
	Host      string `json:"host,omitempty"`
	Port      string `json:"port,omitempty"`
	// TimeoutSeconds limits a synchronously replicated delivery, and must outlast replication.timeout.
	TimeoutSeconds int `json:"timeout_seconds,omitempty"`
}

// Outgoing is how Sieve's redirect, vacation and reject send mail. By default Cyrus runs the host's sendmail.
type Outgoing struct {
	SMTPHost string `json:"smtp_host,omitempty"` // host[:port][/tls] of an MTA that relays for the server; port 25 by default
	Sendmail string `json:"sendmail,omitempty"`  // a path, used without SMTPHost
}

// Paths locates an installation of Cyrus. Its master finds a program without a directory among the services.
type Paths struct {
	Services  string `json:"services,omitempty"`   // the directory of imapd and idled
	Tools     string `json:"tools,omitempty"`      // the directory of ctl_mboxlist and sync_client
	ImapdConf string `json:"imapd_conf,omitempty"` // passed to every program with -C
	Run       string `json:"run,omitempty"`        // writable by Cyrus, with a subdirectory "socket"
	Push      string `json:"push,omitempty"`       // where PushScript is installed
}

// maxValue keeps a line within the 4096 bytes that Cyrus reads at once (masterconf.c, process_section).
const maxValue = 1024

// Validate refuses a description whose values Cyrus would not read back as they are. Errors never quote an option's value.
func (s Server) Validate() error {
	for _, name := range []string{s.Name, s.proxy().Name, s.admin().Name} {
		if name == "" || strings.ContainsFunc(name, unicode.IsSpace) {
			return fmt.Errorf("%q is not a valid server or login name: it must be one word", name)
		}
	}

	for _, o := range s.Options() {
		v := o.Value
		if len(v) > maxValue || strings.ContainsFunc(v, unicode.IsControl) || v != strings.TrimSpace(v) || strings.HasSuffix(v, `\`) {
			return fmt.Errorf("the value of %s must be one line of at most %d bytes, with no space at either end and no final backslash", o.Name, maxValue)
		}
	}

	p, l := s.Paths, s.Listen
	for _, word := range []string{p.Services, p.Tools, p.ImapdConf, p.Run, p.Push, l.IMAP, l.POP3, l.Sieve, l.LMTP, l.Sync} {
		if len(word) > maxValue || strings.ContainsFunc(word, needsQuoting) {
			return fmt.Errorf("%.80q cannot be used in cyrus.conf: use only letters, digits and %s", word, wordPunctuation)
		}
	}
	return s.Outgoing.Validate()
}

// Cyrus splits the address at its first colon, so it cannot be an IPv6 address (backend.c, backend_connect).
var smtpHost = regexp.MustCompile(`^[\w.-]{1,253}(?::(\d{1,5}))?(?:/tls)?$`)

// Validate refuses an SMTP host that Cyrus could not connect to.
func (out Outgoing) Validate() error {
	if out.SMTPHost == "" {
		return nil
	}
	m := smtpHost.FindStringSubmatch(withSMTPPort(out.SMTPHost))
	if m == nil {
		return fmt.Errorf("%.80q is not a valid SMTP host: use HOST[:PORT][/tls], with a DNS name or an IPv4 address", out.SMTPHost)
	}
	if port, err := strconv.ParseUint(m[1], 10, 16); err != nil || port == 0 {
		return fmt.Errorf("the port of SMTP host %q must be between 1 and 65535", out.SMTPHost)
	}
	return nil
}

const wordPunctuation = "/._-+:@%[]"

func needsQuoting(r rune) bool {
	return !unicode.IsLetter(r) && !unicode.IsDigit(r) && !strings.ContainsRune(wordPunctuation, r)
}

func (s Server) proxy() Login {
	if s.Proxy.Name == "" {
		s.Proxy.Name = ProxyName
	}
	return s.Proxy
}

func (s Server) admin() Login {
	if s.Admin.Name == "" {
		return s.proxy()
	}
	return s.Admin
}

// MUPDATEHost returns the host of a mupdate_server, and whether that is the backend's own.
func MUPDATEHost(server string) (host string, local bool) {
	host, _, _ = net.SplitHostPort(strings.TrimSuffix(server, "/tls"))
	return host, host == "localhost" || net.ParseIP(host).IsLoopback()
}
