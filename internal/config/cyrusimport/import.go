// Package cyrusimport translates the imapd.conf and cyrus.conf of a Cyrus host into our configuration.
//
// Every option, service, flag and parameter of the input is translated, listed as irrelevant to the role, or reported
// with its consequence. Where services disagree about access and one key stands for all, the strictest value is used.
package cyrusimport

import (
	"fmt"
	"maps"
	"regexp"
	"slices"
	"strings"

	"murder/internal/config"
	"murder/internal/cyrusconf/syntax"
	"murder/internal/textfile"
)

// Imported is the result: a configuration, its secrets, and a report.
type Imported struct {
	Config *config.Config
	// Secrets are passwords by the path that the configuration names for them.
	Secrets map[string]string
	// Notes say what behaves differently than in Cyrus, and what to do about it.
	Notes []string
	// Later are settings to apply once there is a certificate, as "key = value".
	Later []string
	// Translated are the options that went into Config. Irrelevant are the options and the parts of cyrus.conf that
	// have no effect in this role.
	Translated, Irrelevant []string
}

// Report returns the lines that account for the input: one for all that was translated, one for all that is irrelevant,
// then the notes.
func (in *Imported) Report() (lines []string) {
	if len(in.Translated) > 0 {
		lines = append(lines, "translated: "+strings.Join(in.Translated, ", "))
	}
	if len(in.Irrelevant) > 0 {
		lines = append(lines, "irrelevant to the role "+in.Config.Node.Role+": "+strings.Join(in.Irrelevant, ", "))
	}
	return append(lines, in.Notes...)
}

// Option is one line of an imapd.conf.
type Option = syntax.Option

const maxIncludes = 16

// trailingSpace is what a copy from a terminal adds, even after a backslash.
var trailingSpace = regexp.MustCompile(`(?m)[ \t]+$`)

// ReadIMAPDConf reads an imapd.conf with its @include lines.
func ReadIMAPDConf(file string) ([]Option, error) { return readIMAPDConf(file, 0) }

func readIMAPDConf(file string, depth int) ([]Option, error) {
	if depth > maxIncludes {
		return nil, fmt.Errorf("%s: @include loop", file)
	}
	data, err := textfile.ReadSmall(file)
	if err != nil {
		return nil, err
	}
	if slices.Contains(data, 0) {
		return nil, fmt.Errorf("%s: %w", file, textfile.ErrNUL)
	}
	own, err := syntax.Options(file, trailingSpace.ReplaceAllString(string(data), ""))
	if err != nil {
		return nil, err
	}

	var options []Option
	for _, o := range own {
		if o.Key != syntax.Include {
			o.Value = strings.TrimSpace(o.Value) // no-break spaces too
			options = append(options, o)
			continue
		}
		more, err := readIMAPDConf(o.Value, depth+1)
		if err != nil {
			return nil, fmt.Errorf("%s:%d: %w", file, o.Line, err)
		}
		options = append(options, more...)
	}
	return options, nil
}

type translation struct {
	in       Imported
	dir      string
	options  map[string]Option // by key, including any service prefix
	services []Service         // IMAP first; assumed ones if there is no cyrus.conf
	assumed  bool
	used     map[string]bool // keys that were translated
	noted    map[string]bool // keys that a note names
}

func newTranslation(options []Option, secretsDir string) *translation {
	t := &translation{dir: secretsDir, options: map[string]Option{}, used: map[string]bool{}, noted: map[string]bool{}}
	for _, o := range options {
		t.options[o.Key] = o // of repeated options, the last counts
	}
	t.expandPaths()
	return t
}

func (t *translation) note(format string, args ...any) {
	if note := fmt.Sprintf(format, args...); !slices.Contains(t.in.Notes, note) {
		t.in.Notes = append(t.in.Notes, note)
	}
}

// Translate builds a configuration from the options and the cyrus.conf entries of a Cyrus host. secretsDir is where
// passwords will be stored.
func Translate(options []Option, entries []Service, secretsDir string) (Imported, error) {
	t := newTranslation(options, secretsDir)
	services := slices.DeleteFunc(slices.Clone(entries), func(s Service) bool { return s.Section != "" })
	role := t.role(services)
	t.in.Config, t.in.Secrets = config.Default(role), map[string]string{}
	t.setServices(services)
	switch {
	case role == config.Agent:
		t.agent(entries)
		t.account(false)
	case role == config.Coordinator && !t.assumed:
		t.listeners(entries)
		t.master()
		t.account(false)
	default:
		t.listeners(entries)
		t.frontend()
		t.account(true)
	}
	return t.in, t.checkEncoding()
}

// role goes by the services first: in a standard Murder only a frontend runs a mupdate slave or the proxies by their
// old names. Otherwise a host that has a MUPDATE server is a backend if it trusts proxies, or stores mail and logs in there.
func (t *translation) role(services []Service) string {
	has := func(name string) bool { return t.options[name].Value != "" }
	var serves, master, frontend bool
	stores := has("proxyservers")
	for _, s := range services {
		serves = serves || s.protocol() != "" && s.protocol() != "mupdate"
		master = master || s.Master
		frontend = frontend || strings.HasSuffix(s.Program, "proxyd") || s.Program == "mupdate" && !s.Master
		stores = stores || has(s.prefix()+"proxyservers")
	}
	partitions := slices.ContainsFunc(slices.Collect(maps.Keys(t.options)), func(key string) bool { return strings.HasPrefix(key, "partition-") })
	stores = stores || partitions && has("mupdate_authname")
	standard := !has("mupdate_config") || strings.EqualFold(t.options["mupdate_config"].Value, "standard")
	backend := has("mupdate_server") && stores && standard && !frontend
	switch {
	case backend && master:
		return config.Coordinator
	case backend:
		return config.Agent
	case serves && master:
		return config.Both
	case serves, has("mupdate_server") && len(services) == 0:
		return config.Frontend
	}
	return config.Coordinator
}
