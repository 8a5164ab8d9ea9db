package cyrusimport

import (
	"fmt"
	"io"
	"net"
	"slices"
	"strconv"
	"strings"

	"murder/internal/cyrusconf/syntax"
	"murder/internal/textfile"
)

// Service is one entry of a cyrus.conf.
type Service struct {
	Name, Program, Listen string
	Section               string            // START, EVENTS or DAEMON; "" for SERVICES
	Master                bool              // mupdate -m
	Flags                 map[string]string // of the command, by letter, with their arguments
	Params                map[string]string // other than cmd and listen
}

// protocols maps Cyrus's programs to the sections of our configuration.
var protocols = map[string]string{
	"imapd": "imap", "proxyd": "imap", "pop3d": "pop3", "pop3proxyd": "pop3", "timsieved": "sieve", "nntpd": "nntp", "httpd": "http",
	"lmtpd": "lmtp", "lmtpproxyd": "lmtp", "smmapd": "socketmap", "mupdate": "mupdate",
}

func (s Service) protocol() string { return protocols[s.Program] }

// prefix starts the options that apply to this service alone.
func (s Service) prefix() string { return strings.ToLower(s.Name) + "_" }

func (s Service) has(flag string) bool { _, ok := s.Flags[flag]; return ok }

func (s Service) unix() bool { return strings.HasPrefix(s.Listen, "/") }

// authenticates reports whether mail clients or MTAs log in to the service.
//
// Cyrus: lmtpmode preauthenticates on a unix socket, and with -a.
func (s Service) authenticates() bool {
	switch s.protocol() {
	case "", "socketmap", "mupdate":
		return false
	case "lmtp":
		return !s.unix() && !s.has("a")
	}
	return true
}

// ReadCyrusConf reads the entries of all sections of a cyrus.conf.
func ReadCyrusConf(r io.Reader) ([]Service, error) {
	data, err := textfile.From(r, "cyrus.conf")
	if err != nil {
		return nil, err
	}
	if slices.Contains(data, 0) {
		return nil, textfile.ErrNUL
	}
	sections, err := syntax.Sections(string(data))
	if err != nil {
		return nil, err
	}

	var entries []Service
	for _, section := range sections {
		for _, e := range section.Entries {
			if section.Name == "SERVICES" {
				entries = append(entries, newService(e))
			} else {
				entries = append(entries, Service{Name: e.Name, Section: section.Name})
			}
		}
	}
	return entries, nil
}

func newService(e syntax.Entry) Service {
	s := Service{Name: e.Name, Program: e.Program, Listen: e.Params["listen"], Flags: e.Flags, Params: e.Params}
	s.Master = s.Program == "mupdate" && s.has("m")
	delete(s.Params, "cmd")
	delete(s.Params, "listen")
	return s
}

// cyrusPorts are the ports of service names that a host does not know.
//
// Cyrus: the manual's installation guide, which has lmtp 2003, smmap 2004 and sieve 4190.
var cyrusPorts = map[string]int{"imap": 143, "imaps": 993, "pop3": 110, "pop3s": 995, "sieve": 4190, "managesieve": 4190, "lmtp": 2003, "smmap": 2004, "mupdate": 3905,
	"nntp": 119, "nntps": 563, "kpop": 1109}

// lookupPort reads /etc/services. Tests replace it.
var lookupPort = net.LookupPort

// address translates listen= of cyrus.conf: a path, [host:]port or [host:]service name.
func (s Service) address() (string, error) {
	if strings.HasPrefix(s.Listen, "/") {
		return s.Listen, nil
	}
	host, name := syntax.SplitListen(s.Listen)
	port, err := lookupPort("tcp", name)
	if known := cyrusPorts[strings.ToLower(name)]; err != nil && known != 0 {
		port, err = known, nil
	}
	if err != nil || port == 0 {
		return "", fmt.Errorf("service %s: listen=%q names no known port", s.Name, s.Listen)
	}
	return net.JoinHostPort(host, strconv.Itoa(port)), nil
}
