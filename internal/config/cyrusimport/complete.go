package cyrusimport

import (
	"slices"
	"strings"

	"murder/internal/config"
)

// Complete fills in what the files of Cyrus leave open, so that murderd starts with the result, and notes it.
// Files that it names may be missing.
func (in *Imported) Complete() {
	c := in.Config
	if c.Serves() && c.Users.File == "" && c.Users.Saslauthd == "" {
		c.Users.PassThrough = true
		in.note("users.passthrough", "turned on, so any user whose password a backend accepts can log in. To restrict that, replace it with users.file, users.ldap, users.sql or users.saslauthd")
	}
	if c.TLS.CertFile == "" {
		in.withoutCertificate()
	}
	c.LMTP.Listen = in.sockets("lmtp.listen", c.LMTP.Listen, "/run/murder/lmtp.sock")
	c.Socketmap.Listen = in.sockets("socketmap.listen", c.Socketmap.Listen, "/run/murder/socketmap.sock")
	for _, p := range c.ResetInvalid() {
		in.note(p.Key, "left out: "+p.Message)
	}
}

func (in *Imported) note(key, text string) { in.Notes = append(in.Notes, key+": "+text) }

// withoutCertificate keeps listeners from the network by which nobody could log in.
func (in *Imported) withoutCertificate() {
	c := in.Config
	for _, l := range []struct {
		key   string
		addrs *[]string
		tls   bool
	}{
		{"imap.listen", &c.IMAP.Listen, false}, {"pop3.listen", &c.POP3.Listen, false}, {"sieve.listen", &c.Sieve.Listen, false},
		{"nntp.listen", &c.NNTP.Listen, false}, {"nntp.listen_tls", &c.NNTP.ListenTLS, true},
		{"http.listen", &c.HTTP.Listen, false}, {"http.listen_tls", &c.HTTP.ListenTLS, true},
		{"imap.listen_tls", &c.IMAP.ListenTLS, true}, {"pop3.listen_tls", &c.POP3.ListenTLS, true},
	} {
		was := *l.addrs
		var now []string
		for _, addr := range was {
			if l.tls {
				continue
			}
			if !config.Loopback(addr) && !c.Users.AllowPlaintext {
				addr = "127.0.0.1" + addr[strings.LastIndexByte(addr, ':'):]
			}
			now = append(now, addr)
		}
		if !slices.Equal(was, now) {
			*l.addrs = slices.Compact(now)
			in.Later = append(in.Later, l.key+" = "+config.ListLiteral(was))
			in.note(l.key, "needs a certificate: set tls.cert_file and tls.key_file, then change it to "+config.ListLiteral(was))
		}
	}
}

// sockets puts unix sockets where murderd may make them: the directories of Cyrus's belong to another user, or are gone.
func (in *Imported) sockets(key string, addrs []string, here string) []string {
	now := slices.DeleteFunc(slices.Clone(addrs), func(addr string) bool { return strings.HasPrefix(addr, "/") })
	if len(now) == len(addrs) {
		return addrs
	}
	for _, addr := range addrs {
		if strings.HasPrefix(addr, "/") && addr != here {
			in.note(key, "the socket is "+here+" now, no longer "+addr+": change the path in the MTA, and give its user access ("+strings.TrimSuffix(key, "listen")+"socket)")
		}
	}
	return append(now, here)
}
