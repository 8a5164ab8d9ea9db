package cyrusimport

import (
	"errors"
	"fmt"
	"io"
	"net"
	"path/filepath"
	"strconv"
	"strings"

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
	var entries []Service
	section, n := "", 0
	for text := range strings.SplitSeq(string(data), "\n") {
		n++
		text, _, _ = strings.Cut(text, "#") // Cyrus: within quotes as well
		if text = strings.TrimSpace(text); section == "" && text != "" && text[0] != '}' {
			name, rest, ok := strings.Cut(text, "{")
			if !ok {
				return nil, fmt.Errorf("line %d: want \"SECTION {\"", n)
			}
			section, text = strings.ToUpper(strings.TrimSpace(name)), strings.TrimSpace(rest)
		}
		text, last := strings.CutSuffix(text, "}")
		switch {
		case text == "":
		case text[0] == '}':
			last = true
		case section == "SERVICES":
			s, err := parseService(text)
			if err != nil {
				return nil, fmt.Errorf("line %d: %w", n, err)
			}
			entries = append(entries, s)
		default:
			entries = append(entries, Service{Name: strings.Fields(text)[0], Section: section})
		}
		if last {
			section = ""
		}
	}
	if section != "" {
		return nil, errors.New("section " + section + " has no closing brace")
	}
	return entries, nil
}

func parseService(text string) (s Service, err error) {
	text = strings.ReplaceAll(text, "\t", " ")
	name, rest, _ := strings.Cut(text, " ")
	s.Name = name
	values := map[string]string{}
	for rest = strings.TrimSpace(rest); rest != ""; rest = strings.TrimSpace(rest) {
		key, after, ok := strings.Cut(rest, "=")
		if !ok {
			return s, fmt.Errorf("want key=value in %q", rest)
		}
		value := ""
		if strings.HasPrefix(after, `"`) {
			if value, rest, ok = strings.Cut(after[1:], `"`); !ok {
				return s, fmt.Errorf("unterminated quote in %q", rest)
			}
		} else {
			value, rest, _ = strings.Cut(after, " ")
		}
		values[strings.ToLower(strings.TrimSpace(key))] = value
	}
	command := strings.Fields(values["cmd"])
	if len(command) > 1 && filepath.Base(command[0]) == "cyrus" {
		command = command[1:] // Debian's wrapper
	}
	if len(command) == 0 {
		return s, fmt.Errorf("service %s has no cmd", s.Name)
	}
	s.Program, s.Listen, s.Flags = filepath.Base(command[0]), values["listen"], serviceFlags(command[1:])
	s.Master = s.Program == "mupdate" && s.has("m")
	delete(values, "cmd")
	delete(values, "listen")
	s.Params = values
	return s, nil
}

// serviceFlags reads a command's flags, which may be combined as in "-sT 60".
//
// Cyrus: getopt in master/service.c and in the services. smmapd's -p has no argument.
func serviceFlags(args []string) map[string]string {
	flags := map[string]string{}
	for i := 0; i < len(args); i++ {
		letters, ok := strings.CutPrefix(args[i], "-")
		for ok && letters != "" {
			letter, rest := letters[:1], letters[1:]
			if !strings.Contains("CTUp", letter) {
				flags[letter], letters = "", rest
				continue
			}
			if rest == "" && i+1 < len(args) && !strings.HasPrefix(args[i+1], "-") {
				i++
				rest = args[i]
			}
			flags[letter] = rest
			break
		}
	}
	return flags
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
	host, name := "", s.Listen
	if i := strings.LastIndexByte(s.Listen, ':'); i >= 0 {
		host, name = strings.Trim(s.Listen[:i], "[]"), s.Listen[i+1:]
	}
	port, err := lookupPort("tcp", name)
	if known := cyrusPorts[strings.ToLower(name)]; err != nil && known != 0 {
		port, err = known, nil
	}
	if err != nil || port == 0 {
		return "", fmt.Errorf("service %s: listen=%q names no known port", s.Name, s.Listen)
	}
	if host == "*" || host == "0.0.0.0" || host == "::" {
		host = "" // all addresses, of both kinds
	}
	return net.JoinHostPort(host, strconv.Itoa(port)), nil
}
