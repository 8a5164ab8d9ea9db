package cyrusimport

import (
	"cmp"
	"maps"
	"net"
	"slices"
	"strings"

	"murder/internal/config"
)

// otherServices says what becomes of the programs that we have no listener for.
var otherServices = map[string]string{
	"notifyd":    "is not needed: the backends send notifications",
	"idled":      "is not needed: the backends report new mail",
	"ptloader":   "is not needed: groups come from users.ldap, users.sql or users.groups_file",
	"promstatsd": "is not needed: see /metrics at admin.listen",
}

// label names an entry of cyrus.conf in the list of what is irrelevant.
func (s Service) label() string { return cmp.Or(s.Section, "SERVICES") + "/" + s.Name }

// listeners translates the entries of cyrus.conf.
func (t *translation) listeners(entries []Service) {
	c := t.in.Config
	keys := map[string]*[]string{}
	for _, l := range c.Listeners() {
		keys[l.Key] = l.Addrs
		if !t.assumed {
			*l.Addrs = nil
		}
	}
	switch {
	case t.assumed && c.Serves():
		t.note("cyrus.conf: not given, so IMAP, POP3, ManageSieve and LMTP listen on their usual ports, even if Cyrus did not, and local programs can deliver without a login: use --cyrus-conf")
	case t.assumed:
		t.note("node.role: coordinator, because there is no mupdate_server: use --cyrus-conf if this host is not a MUPDATE master")
	}
	// Cyrus does not trust loopback.
	lmtpLogins := !t.assumed && c.Serves() && slices.ContainsFunc(t.of("lmtp"), Service.authenticates)
	if lmtpLogins {
		c.LMTP.TrustedNetworks = nil
		t.note("lmtp.trusted_networks: empty, so MTAs must log in as they did with Cyrus, even from this host")
	}
	var limited []string
	for _, s := range entries {
		protocol := s.protocol()
		switch {
		case s.Section != "", !c.Serves() && protocol != "mupdate":
			t.in.Irrelevant = append(t.in.Irrelevant, s.label())
			continue
		case protocol == "":
			t.note("cyrus.conf: service %s (%s) %s", s.Name, s.Program, cmp.Or(otherServices[s.Program], "is not supported: its clients must contact the backends"))
			continue
		case protocol == "nntp" && s.has("f"):
			t.note("cyrus.conf: service %s is skipped: it only accepts news feeds (-f), and peers must send those to the backends", s.Name)
			continue
		case protocol == "http" && !t.servesHTTP(s):
			continue
		}
		addr, err := s.address()
		if err != nil {
			t.note("cyrus.conf: %v, so it is skipped: add its address to %s.listen", err, protocol)
			continue
		}
		key := protocol + ".listen"
		switch open := protocol == "lmtp" && s.has("a") && !s.unix(); {
		case s.has("s") && keys[key+"_tls"] != nil:
			key += "_tls"
		case open && strings.HasPrefix(addr, ":"):
			t.note("cyrus.conf: service %s accepted mail from any host without a login (-a); here MTAs are refused until you list them in lmtp.trusted_networks", s.Name)
		case open && (lmtpLogins || !config.Loopback(addr)):
			key += "_trusted"
		}
		*keys[key] = config.AddListener(*keys[key], addr)
		t.flags(s, addr)
		t.params(s, addr)
		if protocol == "socketmap" {
			t.smmapd(s)
		}
		if limit, ok := s.Params["maxchild"]; ok && limit != "-1" {
			limited = append(limited, s.Name)
		}
	}
	if len(limited) > 0 {
		t.note("cyrus.conf: maxchild of %s is not applied, so more clients can connect: each protocol's max_connections sets the limit", strings.Join(limited, ", "))
	}
	if len(c.MUPDATE.Listen) == 0 {
		c.MUPDATE.Listen = []string{":3905"}
	}
}

// smmapd notes how the socketmap differs from that service.
//
// Cyrus: verify_user and begin_handling in imap/smmapd.c.
func (t *translation) smmapd(s Service) {
	note := func(text string) { t.note("cyrus.conf: service %s: %s", s.Name, text) }

	note("the MTA's map must be named smmapd, cyrus or mailbox; Cyrus ignored the name, but an unknown one now defers all mail")
	note("lookups no longer check quotas or cyr_deny, so the MTA accepts such users' mail, and it is deferred or bounced at delivery")
	note("lookups also find the recipients of lmtp.catchall and lmtp.unknown_user_backend, if you set those")
	if !s.has("p") {
		note("user+folder is now accepted even if the folder does not exist; to reject it, name the MTA's map mailbox-strict")
	}
}

// flags accounts for the flags of a service.
//
// Cyrus: getopt in master/service.c and in each service, as of 3.6.1 and 3.12.3.
func (t *translation) flags(s Service, addr string) {
	protocol := s.protocol()
	for _, flag := range slices.Sorted(maps.Keys(s.Flags)) {
		note := func(why string) { t.note("cyrus.conf: service %s: -%s: %s", s.Name, flag, why) }
		switch which := protocol + " -" + flag; {
		case flag == "s", which == "lmtp -a", which == "mupdate -m", which == "nntp -r", which == "socketmap -p":
		case strings.Contains("UTDX", flag): // process reuse and debugging
			t.in.Irrelevant = appendNew(t.in.Irrelevant, "-"+flag)
		case flag == "C":
			t.note("cyrus.conf: service %s has options of its own in %s (-C), which were not read, so any stricter rules there are not enforced: import that file too, and compare", s.Name, s.Flags[flag])
		case flag == "H":
			note("Cyrus expected a PROXY header on " + addr + "; connections from the load balancer fail until you list it in " + protocol + ".proxies, and other hosts can connect directly")
		case flag == "p":
			note("Cyrus treated " + addr + " as already encrypted; here passwords without TLS are accepted only from loopback or with users.allow_plaintext: move the port to " + protocol + ".listen_tls, or run the tunnel on this host")
		case flag == "N":
			note("not supported: passwords are always checked; list a trusted client in users.proxies instead")
		case flag == "q":
			note("not supported: the backends enforce quotas")
		case which == "pop3 -k":
			note("KPOP is not supported: clients must use POP3 with GSSAPI, which needs users.kerberos")
		case which == "mupdate -a":
			note("not supported: the coordinators elect their leader; if this host was the master, import it with -m instead")
		default:
			note("unknown flag, ignored")
		}
	}
	if protocol == "nntp" && !s.has("r") {
		t.note("cyrus.conf: service %s serves only newsreaders here: peers must send news feeds to the backends", s.Name)
	}
}

// params accounts for the parameters of a service.
//
// Cyrus: add_service in master/master.c.
func (t *translation) params(s Service, addr string) {
	for _, name := range slices.Sorted(maps.Keys(s.Params)) {
		value := s.Params[name]
		switch {
		case name == "maxchild" && value != "-1":
		case name == "proto" && value != "tcp" && !s.unix():
			if host, _, _ := net.SplitHostPort(addr); !strings.HasPrefix(value, "tcp") || host == "" && !t.bothFamilies(s, addr) {
				t.note("cyrus.conf: service %s: proto=%s: not supported: %s accepts TCP over both IPv4 and IPv6; give it an address, or check the firewall", s.Name, value, addr)
			}
		case slices.Contains([]string{"prefork", "babysit", "maxforkrate", "maxfds", "maxchild", "proto"}, name):
			t.in.Irrelevant = appendNew(t.in.Irrelevant, name+"=")
		default:
			t.note("cyrus.conf: service %s: %s: unknown parameter, ignored", s.Name, name)
		}
	}
}

// bothFamilies reports whether another service covers the address family that s leaves out.
func (t *translation) bothFamilies(s Service, addr string) bool {
	return slices.ContainsFunc(t.of(s.protocol()), func(other Service) bool {
		at, err := other.address()
		return err == nil && at == addr && other.Params["proto"] != s.Params["proto"]
	})
}

func appendNew(list []string, item string) []string {
	if slices.Contains(list, item) {
		return list
	}
	return append(list, item)
}
