package merge

import (
	"cmp"
	"regexp"
	"slices"
	"strings"

	"murder/internal/cyrusconf"
	"murder/internal/cyrusconf/syntax"
)

// These match an option with or without a service's prefix.
var (
	clusterOption = regexp.MustCompile(`(^|_)(mupdate_(server|authname|username|password)|proxy_(authname|password))$`)
	relayOption   = regexp.MustCompile(`(^|_)sync_(host|port|authname|password|timeout)$`)
	loginList     = regexp.MustCompile(`(^|_)(admins|proxyservers)$`)
)

// addedWords are what Merge adds to lists other than those of logins.
var addedWords = map[string]string{
	"sasl_pwcheck_method": "auxprop", "sasl_auxprop_plugin": "sasldb", "sasl_mech_list": "PLAIN", "sync_log_channels": `""`,
	cyrusconf.ClientMechsOption: "PLAIN",
}

func named(o *syntax.Option, name string) bool {
	return o.Key == name || strings.HasSuffix(o.Key, "_"+name)
}

func wordsOf(o *syntax.Option) []string {
	if o == nil {
		return nil
	}
	return syntax.Words(o.Value)
}

func without(list []string, words ...string) []string {
	return filter(list, func(word string) bool { return !slices.Contains(words, word) })
}

// original returns an option as its file had it before the join, or nil.
func (u *undoer) original(o *syntax.Option) *syntax.Option {
	if o == nil {
		return nil
	}
	for _, old := range u.before[u.files[o.File]].options {
		if old.Key == o.Key {
			return old
		}
	}
	return nil
}

func (u *undoer) undoOptions(f *file) {
	var kept []string
	for _, o := range f.options {
		if o.Key == syntax.Include {
			continue
		}

		old := cmp.Or(u.original(o), &syntax.Option{})
		value := u.standaloneValue(o, old.Value)
		if value != "" && value != old.Value {
			kept = append(kept, o.Key)
		}

		switch value {
		case o.Value:
		case "":
			clear(f.lines[o.Line-1 : o.LastLine])
		case old.Value:
			clear(f.lines[o.Line-1 : o.LastLine])
			f.lines[o.Line-1] = strings.Join(u.before[f].lines[old.Line-1:old.LastLine], "")
			if !strings.HasSuffix(f.lines[o.Line-1], "\n") {
				f.lines[o.Line-1] += f.withLineEndings("\n")
			}
		default:
			changed := *o
			changed.Value = value
			f.rewrite(&changed)
		}
	}

	if len(kept) > 0 {
		u.note("%s keeps these changes, because mail or logins may depend on them: %s.", f.path, strings.Join(kept, ", "))
	}
}

// standaloneValue returns the value that an option gets. An empty one, like an empty old one, means no line.
func (u *undoer) standaloneValue(o *syntax.Option, old string) string {
	switch {
	case clusterOption.MatchString(o.Key), u.Relayed && relayOption.MatchString(o.Key):
		return ""
	case u.Relayed && named(o, "sync_log") && old == o.Value && o.Value == "yes" && u.lookup(scope{conf: u.main}, "sync_log_channels") == nil:
		return "" // nothing would empty the log
	case loginList.MatchString(o.Key):
		return u.withoutAccounts(o, old)
	case u.writtenByMerge(o, old):
		return old
	}
	return o.Value
}

func (u *undoer) withoutAccounts(o *syntax.Option, old string) string {
	rest, general := without(wordsOf(o), u.Accounts...), u.lookup(scope{conf: u.main}, "admins")
	inherited := old == "" && strings.HasSuffix(o.Key, "_admins") && slices.Equal(rest, wordsOf(u.original(general)))

	switch {
	case len(rest) == len(wordsOf(o)):
		return o.Value
	case inherited, slices.Equal(rest, syntax.Words(old)):
		return old
	}
	return strings.Join(rest, " ")
}

// writtenByMerge reports whether an option has Merge's value, and can get its old one back without harm.
func (u *undoer) writtenByMerge(o *syntax.Option, old string) bool {
	for name, word := range addedWords {
		if named(o, name) && old != "" {
			return slices.Equal(without(wordsOf(o), word), syntax.Words(old))
		}
	}

	switch {
	case named(o, "servername"): // the realm of the users in sasldb
		return old == "" && o.Value == u.host.Hostname
	case o.Key == "altnamespace" || o.Key == "unixhierarchysep": // other changes of the namespace would hide mail
		return old == "" && o.Value == defaults[o.Key]
	case strings.Contains(o.Key, "maxlogins_per_"):
		return old != "" && o.Value == "0"
	case named(o, autocreateQuota):
		return old == "0" && o.Value == "-1"
	case strings.Contains(o.Key, "tls") && u.needsCertificate():
		return false
	}
	return slices.ContainsFunc(u.want.Options(), func(w cyrusconf.Option) bool { return named(o, w.Name) && o.Value == w.Value })
}

// needsCertificate reports whether the server got its certificate with or after the join, and clients must use it.
func (u *undoer) needsCertificate() bool {
	in := scope{u.main, "imap_"}
	cert := u.lookup(in, "tls_server_cert")
	if cert == nil || u.original(cert) != nil {
		return false
	}

	implicit := slices.ContainsFunc(u.entries, func(e *entry) bool { return e.section == cyrusconf.Services && e.has("s") })
	return cert.Value != cyrusconf.CertPath || implicit || u.enabled(in, "tls_required") || !u.enabled(in, "allowplaintext")
}
