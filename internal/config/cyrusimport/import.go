// Package cyrusimport translates the imapd.conf and cyrus.conf of a Cyrus host into our configuration.
//
// Every option, service, flag and parameter of the input is translated, listed as irrelevant to the role, or reported
// with its consequence. Where services disagree about access and one key stands for all, the strictest value is used.
package cyrusimport

import (
	"fmt"
	"iter"
	"maps"
	"path/filepath"
	"slices"
	"strings"

	"murder/internal/config"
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
type Option struct {
	Key, Value, File string
	Line             int
}

const maxIncludes = 16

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
	t.clean()
	return t
}

func (t *translation) note(format string, args ...any) {
	if note := fmt.Sprintf(format, args...); !slices.Contains(t.in.Notes, note) {
		t.in.Notes = append(t.in.Notes, note)
	}
}

// Translate builds a configuration from the options and the cyrus.conf entries of a Cyrus host. secretsDir is where
// passwords will be stored.
func Translate(options []Option, entries []Service, secretsDir string) Imported {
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
	return t.in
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
