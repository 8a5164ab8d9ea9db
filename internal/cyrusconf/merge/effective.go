package merge

import (
	"path/filepath"
	"regexp"
	"slices"
	"strings"

	"murder/internal/cyrusconf"
	"murder/internal/cyrusconf/syntax"
)

// scope is one program's view of the options: its imapd.conf, and the prefix of its overrides.
type scope struct {
	conf   *file
	prefix string
}

// scope uses config_ident of Cyrus's libconfig.c: a service's name in cyrus.conf, or a tool's own name.
func (e *entry) scope() scope {
	if e.section == cyrusconf.Services {
		return scope{e.conf, strings.ToLower(e.Name) + "_"}
	}
	return scope{e.conf, e.Program + "_"}
}

// From Cyrus's lib/imapoptions, the same in 3.2 to 3.12. cyrus_user is compiled in, and sasl_pwcheck_method is libsasl's.
var (
	defaults = map[string]string{
		"altnamespace": "yes", "unixhierarchysep": "yes", "virtdomains": "off", "defaultdomain": "internal",
		"cyrus_user": "cyrus", "sendmail": "/usr/lib/sendmail", "smtp_backend": "sendmail", "sasl_pwcheck_method": "auxprop",
	}
	deprecatedNames = map[string]string{
		"tls_server_cert": "tls_cert_file", "tls_server_key": "tls_key_file",
		"tls_client_ca_file": "tls_ca_file", "tls_client_ca_dir": "tls_ca_path",
	}
)

// options returns a file's options, with those of its includes.
func (s *Server) options(f *file) (all []*syntax.Option) {
	for _, o := range f.options {
		if o.Key == syntax.Include {
			all = append(all, s.options(s.files[o.Value])...)
		} else {
			all = append(all, o)
		}
	}
	return all
}

// lookup returns the line that decides an option, or nil. A deprecated name counts last, even with a prefix
// (libconfig.c, config_option_deprecate).
func (s *Server) lookup(in scope, name string) *syntax.Option {
	keys := []string{in.prefix + name, name}
	if old := deprecatedNames[name]; old != "" {
		keys = append(keys, in.prefix+old, old)
	}

	options := s.options(in.conf)
	for _, key := range keys {
		if i := slices.IndexFunc(options, func(o *syntax.Option) bool { return o.Key == key }); i >= 0 {
			return options[i]
		}
	}
	return nil
}

func (s *Server) value(in scope, name string) string {
	o := s.lookup(in, name)
	if o == nil {
		return defaults[name]
	}

	const variable = "{configdirectory}"
	expands := name != "configdirectory" && !strings.HasPrefix(name, "sasl_") && !strings.Contains(name, "partition-")
	if expands && len(o.Value) >= len(variable) && strings.EqualFold(o.Value[:len(variable)], variable) {
		return s.value(in, "configdirectory") + o.Value[len(variable):]
	}
	return o.Value
}

func (s *Server) enabled(in scope, name string) bool {
	on, _ := syntax.Switch(s.value(in, name))
	return on
}

// sameStore reports whether an entry works on this server's mailboxes, and not those of a second instance.
func (s *Server) sameStore(e *entry) bool {
	return filepath.Clean(s.value(e.scope(), "configdirectory")) == filepath.Clean(s.value(scope{conf: s.main}, "configdirectory"))
}

// running returns this instance's entries for a program.
func (s *Server) running(program string) []*entry {
	return filter(s.entries, func(e *entry) bool { return e.Program == program && s.sameStore(e) })
}

func filter[T any](list []T, keep func(T) bool) []T {
	return slices.DeleteFunc(slices.Clone(list), func(x T) bool { return !keep(x) })
}

// Option returns an option's value for the main IMAP service. Only the defaults of the basic namespace, user and sendmail
// options are known; other unset options are empty.
func (s *Server) Option(name string) string {
	all := s.running("imapd")
	public := filter(all, func(e *entry) bool { return e.address().public() })
	standard := filter(public, func(e *entry) bool { return e.address().port == 143 })
	if best := slices.Concat(standard, public, all); len(best) > 0 {
		return s.value(best[0].scope(), name)
	}
	return s.value(scope{s.main, "imap_"}, name)
}

// Admins returns the administrators of the main IMAP service.
func (s *Server) Admins() []string { return syntax.Words(s.Option("admins")) }

// Partitions returns each partition's directory by name.
func (s *Server) Partitions() map[string]string {
	dirs := map[string]string{}
	for _, o := range s.options(s.main) {
		if name, ok := strings.CutPrefix(o.Key, "partition-"); ok {
			dirs[name] = o.Value
		}
	}
	return dirs
}

// dataOption matches the options that name a directory with mail or its indexes. A search partition's begins with its tier.
var dataOption = regexp.MustCompile(`^((meta|archive|.*search)?partition-.+|configdirectory|sievedir)$`)

// Directories returns where the server keeps its data, by option.
func (s *Server) Directories() map[string]string {
	dirs := map[string]string{}
	for _, o := range s.options(s.main) {
		if dataOption.MatchString(o.Key) {
			dirs[o.Key] = s.Option(o.Key)
		}
	}
	return dirs
}

// Values returns an option's value for each entry that runs a program, with the same defaults as Option.
func (s *Server) Values(program, name string) (values []string) {
	for _, e := range s.running(program) {
		values = append(values, s.value(e.scope(), name))
	}
	return values
}

// Executables returns the commands by which cyrus.conf runs Cyrus's main programs, other than through Debian's wrapper.
func (s *Server) Executables() (paths []string) {
	for _, e := range slices.Concat(s.running("imapd"), s.running("lmtpd"), s.running("ctl_cyrusdb")) {
		if filepath.Base(e.Executable) == e.Program {
			paths = append(paths, e.Executable)
		}
	}
	return paths
}
