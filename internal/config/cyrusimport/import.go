// Package cyrusimport translates the imapd.conf and cyrus.conf of a Cyrus host into our configuration.
package cyrusimport

import (
	"cmp"
	"errors"
	"fmt"
	"io"
	"iter"
	"maps"
	"net"
	"path/filepath"
	"slices"
	"strconv"
	"strings"

	"murder/internal/config"
	"murder/internal/textfile"
)

// Imported is the result: a configuration, the secrets that belong into files of their own, and what
// could not be taken over.
type Imported struct {
	Config *config.Config
	// Secrets are passwords by the path that the configuration names for them.
	Secrets map[string]string
	// Notes say, one each, which option was left out and why, or what to check.
	Notes []string
	// Later are settings for the time when there is a certificate, as "key = value".
	Later []string
}

// Option is one line of an imapd.conf.
type Option struct {
	Key, Value, File string
	Line             int
}

const maxIncludes = 16

// ReadIMAPDConf reads an imapd.conf with its @include lines.
func ReadIMAPDConf(file string) ([]Option, error) { return readIMAPDConf(file, 0) }

func readIMAPDConf(file string, depth int) ([]Option, error) {
	if depth > maxIncludes {
		return nil, fmt.Errorf("%s: @include goes round in a circle", file)
	}
	data, err := textfile.Read(file)
	if err != nil {
		return nil, err
	}
	var options []Option
	for n, text := range logicalLines(string(data)) {
		if text == "" || text[0] == '#' {
			continue
		}
		key, value, ok := strings.Cut(text, ":")
		if !ok {
			return nil, fmt.Errorf("%s:%d: want \"option: value\"", file, n)
		}
		key, value = strings.ToLower(strings.TrimSpace(key)), strings.TrimSpace(value)
		if key == "@include" {
			if !filepath.IsAbs(value) {
				value = filepath.Join(filepath.Dir(file), value)
			}
			more, err := readIMAPDConf(value, depth+1)
			if err != nil {
				return nil, fmt.Errorf("%s:%d: %w", file, n, err)
			}
			options = append(options, more...)
			continue
		}
		options = append(options, Option{key, value, file, n})
	}
	return options, nil
}

// logicalLines yields lines, joined where a backslash ends one, by the number of the first.
//
// Cyrus: config_read_file joins before it looks for comments and colons, and adds no blank.
func logicalLines(text string) iter.Seq2[int, string] {
	return func(yield func(int, string) bool) {
		whole, first := "", 1
		for i, line := range strings.Split(text, "\n") {
			if rest, more := strings.CutSuffix(strings.TrimRight(line, " \t"), `\`); more {
				whole += rest
				continue
			}
			if !yield(first, strings.TrimSpace(whole+line)) {
				return
			}
			whole, first = "", i+2
		}
		if whole != "" {
			yield(first, strings.TrimSpace(whole))
		}
	}
}

// Service is one line of the SERVICES section of a cyrus.conf.
type Service struct {
	Name, Program, Listen string
	TLS                   bool   // from the first octet
	Master                bool   // mupdate -m
	Kerberos              bool   // pop3d -k
	Open                  bool   // lmtpd -a: whoever connects may deliver
	Options               string // -C: an imapd.conf of its own
}

// ReadCyrusConf reads the services of a cyrus.conf.
func ReadCyrusConf(r io.Reader) ([]Service, error) {
	data, err := textfile.From(r, "cyrus.conf")
	if err != nil {
		return nil, err
	}
	var services []Service
	section, n := "", 0
	for text := range strings.SplitSeq(string(data), "\n") {
		n++
		text, _, _ = strings.Cut(text, "#") // Cyrus: within quotes as well
		switch text = strings.TrimSpace(text); {
		case text == "":
		case text[0] == '}':
			section = ""
		case section == "":
			name, rest, ok := strings.Cut(text, "{")
			if !ok {
				return nil, fmt.Errorf("line %d: want \"SECTION {\"", n)
			}
			if !strings.Contains(rest, "}") {
				section = strings.TrimSpace(name)
			}
		case strings.EqualFold(section, "SERVICES"):
			s, err := parseService(text)
			if err != nil {
				return nil, fmt.Errorf("line %d: %w", n, err)
			}
			services = append(services, s)
		}
	}
	if section != "" {
		return nil, errors.New("section " + section + " has no end")
	}
	return services, nil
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
				return s, fmt.Errorf("quote without an end in %q", rest)
			}
		} else {
			value, rest, _ = strings.Cut(after, " ")
		}
		values[strings.TrimSpace(key)] = value
	}
	command := strings.Fields(values["cmd"])
	if len(command) > 1 && filepath.Base(command[0]) == "cyrus" {
		command = command[1:] // Debian's way to call any of them
	}
	if len(command) == 0 {
		return s, fmt.Errorf("service %s has no cmd", s.Name)
	}
	s.Program, s.Listen = filepath.Base(command[0]), values["listen"]
	flags, file := serviceFlags(command[1:])
	s.TLS = strings.Contains(flags, "s")
	s.Kerberos = strings.HasPrefix(s.Program, "pop3") && strings.Contains(flags, "k")
	s.Open = strings.HasPrefix(s.Program, "lmtp") && strings.Contains(flags, "a")
	s.Master = s.Program == "mupdate" && strings.Contains(flags, "m")
	s.Options = file
	return s, nil
}

// serviceFlags returns the letters of a command's options, which may stand together as in "-sT 60", and the file of -C.
//
// Cyrus: getopt in master/service.c and in the services.
func serviceFlags(args []string) (flags, file string) {
	for i := 0; i < len(args); i++ {
		letters, ok := strings.CutPrefix(args[i], "-")
		for ok && letters != "" {
			letter, rest := letters[:1], letters[1:]
			flags += letter
			if !strings.Contains("CTUp", letter) {
				letters = rest
				continue
			}
			if rest == "" && i+1 < len(args) {
				i++
				rest = args[i]
			}
			if letter == "C" {
				file = rest
			}
			break
		}
	}
	return flags, file
}

// cyrusPorts are the ports of service names that a host does not know.
//
// Cyrus: the manual's installation guide, which has lmtp 2003, smmap 2004 and sieve 4190.
var cyrusPorts = map[string]int{"imap": 143, "imaps": 993, "pop3": 110, "pop3s": 995, "sieve": 4190, "managesieve": 4190, "lmtp": 2003, "smmap": 2004, "mupdate": 3905,
	"nntp": 119, "nntps": 563, "kpop": 1109}

// address translates listen= of cyrus.conf: a path, [host:]port or [host:]service name.
func (s Service) address() (string, error) {
	if strings.HasPrefix(s.Listen, "/") {
		return s.Listen, nil
	}
	host, name := "", s.Listen
	if i := strings.LastIndexByte(s.Listen, ':'); i >= 0 {
		host, name = strings.Trim(s.Listen[:i], "[]"), s.Listen[i+1:]
	}
	port, err := net.LookupPort("tcp", name)
	if known := cyrusPorts[strings.ToLower(name)]; err != nil && known != 0 {
		port, err = known, nil
	}
	if err != nil || port == 0 {
		return "", fmt.Errorf("service %s: cannot tell the port of listen=%q", s.Name, s.Listen)
	}
	if host == "*" || host == "0.0.0.0" || host == "::" {
		host = "" // all addresses, of both kinds
	}
	return net.JoinHostPort(host, strconv.Itoa(port)), nil
}

// Translate makes a configuration of the options and services of a Cyrus host. secretsDir is where
// passwords shall be kept.
func Translate(options []Option, services []Service, secretsDir string) Imported {
	t := &translation{dir: secretsDir, options: map[string]Option{}}
	// Of an option that stands more than once, the last counts.
	for _, o := range options {
		t.options[o.Key] = o
	}
	t.clean()
	t.in.Config, t.in.Secrets = config.Default(t.role(services)), map[string]string{}
	t.known = counterpartsIn(t.in.Config)
	t.general()
	if t.in.Config.Node.Role == config.Agent {
		t.agent()
		return t.in
	}
	if t.in.Config.Node.Role == config.Coordinator && slices.ContainsFunc(services, func(s Service) bool { return s.Master }) {
		t.master(services)
		return t.in
	}
	t.services(services)
	if _, said := t.options["auth_mech"]; !said && t.in.Config.Node.Role != config.Coordinator { // Cyrus: lib/imapoptions, the default is unix
		t.option(Option{Key: "auth_mech", Value: "unix"})
	}
	for _, o := range slices.SortedFunc(maps.Values(t.options), byPlace) {
		t.option(o)
	}
	t.joined()
	t.check()
	return t.in
}

// byPlace puts what holds for one service behind what holds for all.
func byPlace(a, b Option) int {
	switch one, other := ofOneService(a.Key), ofOneService(b.Key); {
	case one && !other:
		return 1
	case other && !one:
		return -1
	}
	return cmp.Or(strings.Compare(a.File, b.File), a.Line-b.Line, strings.Compare(a.Key, b.Key))
}

// role tells what a host is by its services, and by its options as Cyrus does: what asks a MUPDATE server is a
// backend if it has proxyservers, else a frontend.
func (t *translation) role(services []Service) string {
	_, asks := t.options["mupdate_server"]
	_, proxied := t.options["proxyservers"]
	whole := t.options["mupdate_config"].Value
	serves, master := asks && !proxied && len(services) == 0, false
	for _, s := range services {
		switch s.Program {
		case "proxyd", "imapd", "lmtpproxyd", "lmtpd", "pop3proxyd", "pop3d", "timsieved", "nntpd":
			serves = true
		}
		master = master || s.Master
	}
	switch {
	case asks && proxied && !master && (whole == "" || whole == "standard"):
		return config.Agent
	case serves && master:
		return config.Both
	case serves:
		return config.Frontend
	}
	return config.Coordinator
}

// cyrusServices says what becomes of those that are no listener of ours.
var cyrusServices = map[string]string{
	"httpd":      "has no counterpart here: clients of calendars and address books need the backends themselves",
	"notifyd":    "is not needed: the backends notify",
	"idled":      "is not needed: the backends tell of new mail",
	"ptloader":   "is not needed: groups come with the accounts, as by ldap",
	"promstatsd": "is not needed: see /metrics at admin.listen",
}

type translation struct {
	in      Imported
	dir     string
	options map[string]Option
	known   map[string]counterpart
}

func (t *translation) note(format string, args ...any) {
	t.in.Notes = append(t.in.Notes, fmt.Sprintf(format, args...))
}

func (t *translation) services(list []Service) {
	c := t.in.Config
	if len(list) == 0 {
		return
	}
	c.MUPDATE.Listen = nil
	c.IMAP.Listen, c.IMAP.ListenTLS, c.POP3.Listen, c.POP3.ListenTLS = nil, nil, nil, nil
	c.Sieve.Listen, c.LMTP.Listen, c.Socketmap.Listen = nil, nil, nil
	for _, s := range list {
		if s.Options != "" {
			t.note("cyrus.conf: service %s has options of its own in %s: import that file too, and see what differs", s.Name, s.Options)
		}
		var to *[]string
		switch s.Program {
		case "proxyd", "imapd":
			to = &c.IMAP.Listen
			if s.TLS {
				to = &c.IMAP.ListenTLS
			}
		case "pop3proxyd", "pop3d":
			to = &c.POP3.Listen
			if s.TLS {
				to = &c.POP3.ListenTLS
			}
			if s.Kerberos {
				t.note("cyrus.conf: service %s: its clients log in to POP3 with GSSAPI here, if the sign-on has Kerberos", s.Name)
			}
		case "timsieved":
			to = &c.Sieve.Listen
		case "nntpd":
			to = &c.NNTP.Listen
			if s.TLS {
				to = &c.NNTP.ListenTLS
			}
		case "lmtpproxyd", "lmtpd":
			to = &c.LMTP.Listen
			if s.Open && !strings.HasPrefix(s.Listen, "/") {
				t.note("cyrus.conf: service %s let every MTA deliver without a login (-a): name them in lmtp.trusted_networks", s.Name)
			}
		case "smmapd":
			to = &c.Socketmap.Listen
		case "mupdate":
			to = &c.MUPDATE.Listen
		default:
			t.note("cyrus.conf: service %s (%s) %s", s.Name, s.Program, cmp.Or(cyrusServices[s.Program], "has no counterpart here"))
			continue
		}
		addr, err := s.address()
		if err != nil {
			t.note("cyrus.conf: %v", err)
			continue
		}
		*to = config.AddListener(*to, addr)
	}
	if len(c.MUPDATE.Listen) == 0 {
		c.MUPDATE.Listen = []string{":3905"}
	}
}
