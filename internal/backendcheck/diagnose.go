package backendcheck

import (
	"cmp"
	"context"
	"crypto/tls"
	"crypto/x509"
	"errors"
	"fmt"
	"net"
	"slices"
	"strconv"
	"strings"
	"syscall"
	"time"

	"murder/internal/backend"
	"murder/internal/cyrustool"
	"murder/internal/openfiles"
	"murder/internal/tlsconf"
)

// programs are the commands of Cyrus's services in cyrus.conf.
var programs = map[backend.Service]string{backend.IMAP: "imapd", backend.LMTP: "lmtpd", backend.POP3: "pop3d", backend.Sieve: "timsieved"}

const (
	keepOthers = "keep the names that the line already has"
)

// diagnose turns a login attempt into a result. seen is what IMAP has shown before.
func (t Target) diagnose(ctx context.Context, a *attempt, seen imapFacts) Result {
	check := a.service.String()
	host, port := t.Settings.Address(a.service)
	address := net.JoinHostPort(host, strconv.Itoa(port))
	extra := a.service == backend.POP3 || a.service == backend.Sieve
	switch {
	case a.err == nil && a.secure:
		return result(check, OK, "%s accepts the login, with TLS", address)
	case a.err == nil:
		return result(check, OK, "%s accepts the login, without TLS", address)
	case extra && seen.foreign:
		return result(check, Skipped, "the backend is not Cyrus")
	case a.service == backend.LMTP && a.stage == greeting && a.timedOut && t.Delivering != nil && t.Delivering():
		return result(check, Notice, "%s delivers mail, but greets no further connection: raise its maxchild in cyrus.conf "+
			"above the sum of the frontends' lmtp.max_backend_connections", address)
	}
	if r, ok := closed(a.err); ok {
		return r
	}
	if r, ok := limited(a.err); ok {
		return r
	}
	if a.timedOut && (a.stage > greeting || slices.Contains(t.Worked, a.service) || a.stage == greeting && seen.greeted) {
		r := slow(check, address)
		r.Ungreeted = a.stage <= greeting
		r.Optional = extra && r.Ungreeted
		return r
	}
	switch a.stage {
	case connecting, greeting:
		r := t.unreachable(a, address, port)
		r.Optional = extra
		return r
	case offeringTLS:
		return result("tls", Problem, "%s on %s: %v, but tls is \"starttls\"", check, address, a.err).
			fix(ImapdConf, "Cyrus must be able to read both files",
				"tls_server_cert: /etc/cyrus/cert.pem", "tls_server_key: /etc/cyrus/key.pem", "allowstarttls: yes").
			fix(MurderdTOML, "on a trusted network only", t.table(), `tls = "none"`, "allow_plaintext = true")
	case handshaking:
		return t.untrusted(ctx, a, address)
	case choosingMechanism:
		return t.noMechanism(a, seen)
	case authenticating:
		return t.refusal(a, seen)
	}
	return result(check, Problem, "%s responds but cannot be used: %v; see Cyrus's log", address, a.err)
}

// slow is the result of a timeout that no setting explains.
func slow(check, what string) Result {
	r := result(check, Problem, "%s did not respond in time: check the backend's load, and the network to it", what)
	r.Slow = true
	return r
}

// table is the header of the backend's own settings in murderd.toml.
// table is the heading for a fix. A new table would hide that of a renamed backend, with its address and login.
func (t Target) table() string {
	return fmt.Sprintf("[backends.servers.%q]", cmp.Or(t.Settings.Entry, t.Server))
}

func (t Target) unreachable(a *attempt, address string, port int) Result {
	check := a.service.String()
	r := result(check, Problem, "%s: %v", address, a.err)
	errno, _ := errors.AsType[syscall.Errno](a.err)
	switch {
	case openfiles.Exhausted(a.err): // not the backend's fault
		return r
	case errors.Is(a.err, backend.ErrUnknown): // an entry in murderd.toml would give it the password
		r.Detail += "; see murderctl doctor"
		return r
	case errors.Is(a.err, backend.ErrLoop):
		return r.fix(MurderdTOML, "the backend's own address and port", t.table(), `host = "ADDRESS"`)
	case errors.As(a.err, new(*net.DNSError)):
		return r.fix(MurderdTOML, "or add the name to the DNS", t.table(), `host = "ADDRESS"`)
	case a.stage == greeting && a.timedOut && t.Settings.TLS != backend.Implicit:
		return r.fix(MurderdTOML, "if the port expects TLS at once; otherwise the service hangs or has reached its maxchild", t.table(), `tls = "implicit"`)
	case a.stage == greeting:
		r.Detail += "; see Cyrus's log"
		return r
	case a.timedOut, errno != 0 && errno != syscall.ECONNREFUSED: // a host refuses a port that has no service
		r.Detail += "; check that the host is up, and the route and the firewalls on the way to it"
		return r
	case slices.Contains(t.Worked, a.service):
		// Cyrus: master.c, reap_child, closes the port of a service that keeps failing, until SIGHUP.
		r = r.fix(Shell, "on the backend, to see why the service has stopped; correct that, and reload or start Cyrus",
			"journalctl -u cyrus-imapd -n 100")
	}

	command := programs[a.service]
	if t.Settings.TLS == backend.Implicit {
		command += " -s"
	}
	return r.fix(CyrusConf, "in SERVICES; if it has this service, see Cyrus's log, and check the firewall",
		fmt.Sprintf("%s cmd=%q listen=\"%d\"", check, command, port))
}

// untrusted explains a failed handshake.
func (t Target) untrusted(ctx context.Context, a *attempt, address string) Result {
	r := result("tls", Problem, "%s on %s: %v", a.service, address, a.err)
	if errors.As(a.err, new(tls.RecordHeaderError)) && t.Settings.TLS == backend.Implicit {
		return r.fix(MurderdTOML, "the port does not start with TLS", t.table(), `tls = "starttls"`)
	}
	// Fetch the certificate without verifying it, and therefore without any credentials.
	blind := t
	blind.Settings.Verify, blind.Settings.Authname, blind.Settings.Password, blind.Settings.Certificate = backend.VerifyNone, "", "", nil
	blind.Settings.Trusted = nil
	cert := blind.login(ctx, a.service).certificate
	var wrongName x509.HostnameError
	var invalid x509.CertificateInvalidError
	r.Untrusted = errors.As(a.err, new(x509.UnknownAuthorityError)) || errors.As(a.err, &wrongName) || errors.As(a.err, &invalid)
	switch {
	case cert == nil || time.Now().After(cert.NotAfter), errors.As(a.err, &invalid) && invalid.Reason == x509.Expired:
		return r.fix(ImapdConf, "a valid certificate with its chain, and its key", "tls_server_cert: /etc/cyrus/cert.pem", "tls_server_key: /etc/cyrus/key.pem")
	case errors.As(a.err, &wrongName) && len(cert.DNSNames) > 0:
		return r.fix(MurderdTOML, "if that is the backend's name", t.table(), fmt.Sprintf("tls_name = %q", cert.DNSNames[0]))
	case len(t.Settings.Trusted) > 0:
		r.Detail += "; if you have renewed it, compare the fingerprint on the backend with that from " +
			"murderctl backend set NAME --fetch-certificate"
		return r
	}
	return r.fix(MurderdTOML, "this trusts the key that the backend presents now, so verify it there; or add its CA to ca_file",
		t.table(), `verify = "pin"`, fmt.Sprintf("pins = [%q]", tlsconf.Pin(cert)))
}

func (t Target) noMechanism(a *attempt, seen imapFacts) Result {
	r := result("login", Problem, "%s: %v", a.service, a.err)
	plain := slices.Contains(a.mechanisms, "PLAIN")
	switch {
	case t.Settings.Authname == "" || t.Settings.Password == "":
		return r.fix(MurderdTOML, "", "[backends.default]", `authname = "murder"`, `password_file = "/etc/murder/secrets/murder"`)
	case t.Settings.Mechs != nil && plain && !slices.Contains(t.Settings.Mechs, "PLAIN"):
		return r.fix(MurderdTOML, "", t.table(), `mechs = ["PLAIN"]`)
	case !a.secure && a.offersTLS:
		return r.fix(MurderdTOML, "", t.table(), `tls = "starttls"`)
	case !a.secure && plain:
		return r.fix(MurderdTOML, "on a trusted network only; otherwise set up TLS", t.table(), "allow_plaintext = true")
	case !a.secure:
		return r.fix(ImapdConf, "on a trusted network only; otherwise set up TLS", "allowplaintext: yes", "sasl_mech_list: PLAIN")
	case seen.mayProxy: // IMAP works, so this service has its own list
		return r.fix(ImapdConf, keepOthers, a.service.String()+"_sasl_mech_list: PLAIN")
	}
	return r.fix(ImapdConf, keepOthers+"; Debian has PLAIN in libsasl2-modules", "sasl_mech_list: PLAIN")
}

// refusal explains a refused login. Cyrus gives the same text for a wrong password and for a missing right, but IMAP
// admits our identity without any right, which tells them apart.
func (t Target) refusal(a *attempt, seen imapFacts) Result {
	name := t.Settings.Authname
	r := result(a.service.String(), Problem, "the backend refuses %q: %v", name, a.err)
	key := "backends.default.password_file"
	if t.Coordinator {
		key = "move.password_file"
	}
	password := func(r Result) Result {
		// Cyrus's reply does not tell these causes from a wrong password.
		r.Detail += "; Cyrus must also be able to read sasldb and, with auth_mech: pts, find the name in the directory"
		return r.fix(Shell, "on the backend, with the password in "+key+", and -f for any sasl_sasldb_path; but if another node can log in, correct that file instead",
			fmt.Sprintf("saslpasswd2 -c -u %s %s", shellWord(string(t.Server)), shellWord(name)))
	}
	// Cyrus: mysasl_proxy_policy says this of a user in the deny database, unless that user is an administrator.
	denied := strings.Contains(a.err.Error(), "authorization failure")
	switch {
	case denied && t.Coordinator:
		return r.fix(ImapdConf, keepOthers, "admins: "+name)
	case denied && (a.service == backend.IMAP || seen.wrongPassword):
		return r.fix(Shell, "on the backend", cyrustool.Command("cyr_deny", "-a", shellWord(name)))
	case a.service == backend.IMAP:
		r.Check = "login"
		return password(r)
	case seen.wrongPassword:
		return password(r)
	case a.service == backend.LMTP:
		// Cyrus: lmtpd.c installs mysasl_proxy_policy without a context, which admits only admins. The prefix of the option
		// is the service's name (libconfig.c).
		return r.fix(ImapdConf, keepOthers+"; the service must be named lmtp in cyrus.conf", "lmtp_admins: "+name)
	case seen.mayProxy:
		r.Detail += "; IMAP accepts it, so look for options with the prefix " + a.service.String() + "_"
		return r.fix(ImapdConf, keepOthers, a.service.String()+"_proxyservers: "+name)
	}
	return t.notProxy(r)
}

func (t Target) notProxy(r Result) Result {
	return r.fix(ImapdConf, keepOthers, "proxyservers: "+t.Settings.Authname)
}

// shellWord quotes a name for a command line, if it needs that.
func shellWord(name string) string {
	if name != "" && strings.Trim(strings.ToLower(name), "abcdefghijklmnopqrstuvwxyz0123456789@._-") == "" {
		return name
	}
	return "'" + strings.ReplaceAll(name, "'", `'\''`) + "'"
}
