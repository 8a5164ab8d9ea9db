package cyrusimport

import (
	"cmp"
	"errors"
	"fmt"
	"maps"
	"path/filepath"
	"regexp"
	"slices"
	"strings"

	"murder/internal/config"
	"murder/internal/textfile"
)

// expandPaths expands {configdirectory}.
func (t *translation) expandPaths() {
	for _, key := range slices.Sorted(maps.Keys(t.options)) {
		o := t.options[key]
		if secretName.MatchString(key) && !strings.Contains(key, "tls_") {
			continue // Cyrus sends the bytes as they are
		}
		if below, ok := strings.CutPrefix(o.Value, "{configdirectory}"); ok {
			o.Value = t.options["configdirectory"].Value + below
			t.options[key] = o
		}
	}
}

// checkEncoding returns an error for each translated option that is not UTF-8. Passwords are stored as they are.
func (t *translation) checkEncoding() error {
	var problems []error
	for _, o := range t.sorted() {
		if err := textfile.Check(o.Value); err != nil && t.used[o.Key] && !strings.HasSuffix(o.Key, "_password") {
			problems = append(problems, fmt.Errorf("%s:%d: %s: %w", o.File, o.Line, o.Key, err))
		}
	}
	return errors.Join(problems...)
}

func (t *translation) sorted() []Option {
	return slices.SortedFunc(maps.Values(t.options), func(a, b Option) int {
		return cmp.Or(strings.Compare(a.File, b.File), a.Line-b.Line, strings.Compare(a.Key, b.Key))
	})
}

// account sorts the options into translated, irrelevant and reported. proxies is whether the node serves mail clients.
func (t *translation) account(proxies bool) {
	for _, o := range t.sorted() {
		service, name := t.split(o.Key)
		i := slices.IndexFunc(t.services, func(s Service) bool { return strings.EqualFold(s.Name, service) })
		// Cyrus too ignores the options of a service that it does not run.
		applies := proxies && (service == "" || i >= 0 && t.services[i].protocol() != "")
		why := consequence(name, o.Value)
		switch {
		case t.noted[o.Key]:
		case t.used[o.Key]:
			t.in.Translated = append(t.in.Translated, o.Key)
		case o.Value == "":
			t.report(o, "ignored: the value is empty")
		case !known(name) && t.in.Config.Node.Role != config.Agent:
			t.report(o, "no counterpart here, and unknown to Cyrus 3.6 and 3.12: ignored; check the spelling")
		case applies && why != "":
			t.report(o, "not supported: "+why)
		case applies && service != "" && backendOption(name) != nil:
			t.report(o, "not supported: all protocols use the same settings for a backend, in backends.servers")
		default:
			t.in.Irrelevant = append(t.in.Irrelevant, o.Key)
		}
	}
}

// report adds a note about an option of the input.
func (t *translation) report(o Option, why string) {
	value := "..."
	if harmless(o) {
		value = o.Value
	}
	t.noted[o.Key] = true
	t.note("%s:%d: %s: %s: %s", o.File, o.Line, o.Key, value, why)
}

var (
	secretName    = regexp.MustCompile(`pass|pw|pin|secret|key|token|cred`)
	harmlessValue = regexp.MustCompile(`^[0-9]{1,6}[a-zA-Z]{0,2}$`)
	harmlessName  = regexp.MustCompile(`(^|_)(admins|proxyservers|loginrealms|virtdomains|auth_mech|mupdate_config|httpmodules|pwcheck_method|mech_list|mechs|client_mech|client_certs|versions|ca_file|ca_dir|crl_file|server_cert)$`)
)

// harmless reports whether a value may be shown. Cyrus, SASL plug-ins and other services that share the file have
// secrets under many names, so only numbers, yes and no are, and the values of some known options.
func harmless(o Option) bool {
	_, truth := cyrusBool(o.Value)
	return truth || harmlessName.MatchString(o.Key) || harmlessValue.MatchString(o.Value) && !secretName.MatchString(o.Key)
}

// mechs returns the supported mechanisms of a list, and reports the others.
func (t *translation) mechs(o Option, supported []string) []string {
	var here, lost []string
	for _, mech := range upperFields(o.Value) {
		if slices.Contains(supported, mech) {
			here = append(here, mech)
		} else {
			lost = append(lost, mech)
		}
	}
	if len(lost) > 0 {
		t.report(o, strings.Join(lost, " ")+" left out: not supported, so logins must use another mechanism")
	}
	return here
}

func upperFields(s string) []string { return strings.Fields(strings.ToUpper(s)) }

// shortHostOption has what Cyrus calls a backend in options: its name up to the first dot.
var shortHostOption = regexp.MustCompile(`^([a-z0-9-]+)_(password|mechs|client_cert|client_key)$`)

// cyrusOthers are words that stand before _password and its like without being backends.
var cyrusOthers = []string{"ldap", "mupdate", "proxy", "restore", "sasl", "sql", "sync", "tls", "smtp"}

// backendOption returns the host and the setting of SHORTHOST_password and its like, or nil.
func backendOption(key string) []string {
	if found := shortHostOption.FindStringSubmatch(key); found != nil && !slices.Contains(cyrusOthers, found[1]) {
		return found[1:]
	}
	return nil
}

// perBackend translates SHORTHOST_password and its like. The short name is all that Cyrus gives, and
// the name in the map is longer.
//
// Cyrus: backend_authenticate.
func (t *translation) perBackend(o Option) {
	found := backendOption(o.Key)
	if found == nil || o.Value == "" {
		return
	}
	t.used[o.Key] = true
	host, c := found[0], t.in.Config
	if c.Backends.Servers == nil {
		c.Backends.Servers = map[string]config.Backend{}
	}
	b, seen := c.Backends.Servers[host]
	switch found[1] {
	case "password":
		b.PasswordFile = t.secret(host, o.Value)
	case "mechs":
		b.Mechs = t.mechs(o, config.ClientMechs())
	case "client_cert":
		b.CertFile = o.Value
		b.KeyFile = cmp.Or(b.KeyFile, o.Value)
	case "client_key":
		b.KeyFile = o.Value
	}
	c.Backends.Servers[host] = b
	if !seen {
		t.note("%s:%d: backends.servers.%s: replace %s with the full servername of that backend", o.File, o.Line, host, host)
	}
}

// secret gives a password a file.
func (t *translation) secret(name, value string) string {
	path := filepath.Join(t.dir, name+".password")
	t.in.Secrets[path] = value
	return path
}
