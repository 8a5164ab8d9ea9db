package cyrusimport

import (
	"cmp"
	"fmt"
	"slices"
	"strings"
)

// usualServices are assumed if there is no cyrus.conf.
var usualServices = []Service{
	{Name: "imap", Program: "imapd"}, {Name: "imaps", Program: "imapd", Flags: map[string]string{"s": ""}},
	{Name: "pop3", Program: "pop3d"}, {Name: "pop3s", Program: "pop3d", Flags: map[string]string{"s": ""}},
	{Name: "sieve", Program: "timsieved"}, {Name: "lmtp", Program: "lmtpd", Flags: map[string]string{"a": ""}},
	{Name: "mupdate", Program: "mupdate"},
}

// setServices records whose options count. Without a cyrus.conf, any prefix may be the name of a service.
func (t *translation) setServices(services []Service) {
	t.services, t.assumed = slices.Clone(services), len(services) == 0
	if t.assumed {
		t.services = slices.Clone(usualServices)
		for _, o := range t.sorted() {
			if name, _ := t.split(o.Key); name != "" && !t.runs(name) {
				t.services = append(t.services, Service{Name: name, Program: likelyProgram(name)})
			}
		}
	}
	rank := func(s Service) int {
		if s.protocol() == "imap" {
			return 0
		}
		return 1
	}
	slices.SortStableFunc(t.services, func(a, b Service) int { return rank(a) - rank(b) })
}

func likelyProgram(service string) string {
	for _, p := range [][2]string{{"pop", "pop3d"}, {"sieve", "timsieved"}, {"nntp", "nntpd"}, {"http", "httpd"}, {"lmtp", "lmtpd"}} {
		if strings.Contains(service, p[0]) {
			return p[1]
		}
	}
	return "imapd"
}

func (t *translation) runs(name string) bool {
	return slices.ContainsFunc(t.services, func(s Service) bool { return strings.EqualFold(s.Name, name) })
}

// split separates the service prefix, if any, from the name of an option.
//
// Cyrus: config_read_file and config_getoverflowstring.
func (t *translation) split(key string) (service, name string) {
	if listed(key) {
		return "", key
	}
	for _, s := range t.services {
		if name, ok := strings.CutPrefix(key, s.prefix()); ok && known(name) {
			return strings.ToLower(s.Name), name
		}
	}
	if service, name, _ := strings.Cut(key, "_"); !known(key) && known(name) {
		return service, name
	}
	return "", key
}

// of returns the services of a protocol, or with "" those of all mail protocols.
func (t *translation) of(protocol string) []Service {
	return where(t.services, func(s Service) bool {
		p := s.protocol()
		return p != "" && (p == protocol || protocol == "" && p != "mupdate")
	})
}

func where(services []Service, keep func(Service) bool) []Service {
	return slices.DeleteFunc(slices.Clone(services), func(s Service) bool { return !keep(s) })
}

// first returns the first of several options that is set, without regard to services.
func (t *translation) first(names ...string) (value string, o Option) {
	if o = t.effective(Service{}, names...); o.Key != "" {
		t.used[o.Key] = true
	}
	return o.Value, o
}

// effective returns the option that a service sees. Later names are those of older versions.
func (t *translation) effective(s Service, names ...string) Option {
	for _, prefix := range []string{s.prefix(), ""} {
		for _, name := range names {
			if o := t.options[prefix+name]; o.Value != "" {
				return o
			}
		}
	}
	return Option{}
}

// pick merges what several services see of an option into one value, and reports it if they disagree. fallback is
// Cyrus's default. The result has no Key if no service has the option.
func (t *translation) pick(scope []Service, merge merge, fallback string, names ...string) Option {
	if len(scope) == 0 {
		scope = []Service{{}}
	}
	var values []string
	var found []Option
	for _, s := range scope {
		o := t.effective(s, names...)
		values = append(values, cmp.Or(o.Value, fallback))
		if o.Key != "" {
			t.used[o.Key] = true
			found = append(found, o)
		}
	}
	value := merge(values)
	if len(found) == 0 {
		return Option{Value: value}
	}
	result := found[max(0, slices.IndexFunc(found, func(o Option) bool { return o.Value == value }))]
	result.Value = value
	var changed []string
	for i, s := range scope {
		if !sameValue(values[i], value) {
			changed = append(changed, s.Name)
		}
	}
	for _, o := range found {
		if len(changed) == 0 || slices.Contains(names, o.Key) {
			continue
		}
		shown := fmt.Sprintf("the value of %s", result.Key)
		if value == "" || harmless(Option{Key: names[0], Value: value}) {
			shown = fmt.Sprintf("%s: %s", names[0], cmp.Or(value, "(none)"))
		} else if value == fallback {
			shown = "the default"
		}
		t.report(o, fmt.Sprintf("these services share one setting here, so %s now applies to %s too", shown, strings.Join(changed, ", ")))
	}
	return result
}

func sameValue(a, b string) bool {
	x, isBool := cyrusBool(a)
	y, bothBool := cyrusBool(b)
	return isBool && bothBool && x == y || slices.Equal(slices.Sorted(strings.FieldsSeq(a)), slices.Sorted(strings.FieldsSeq(b)))
}

// A merge turns the values of one or more services into one.
type merge func(values []string) string

func firstSet(values []string) string { return cmp.Or(values...) }

// prefer returns the first value that matches, or else the first value.
func prefer(values []string, match func(string) bool) string {
	return values[max(0, slices.IndexFunc(values, match))]
}

func anyOn(values []string) string { return prefer(values, on) }

func allOn(values []string) string { return prefer(values, func(v string) bool { return !on(v) }) }

// lowest returns the tightest limit; 0 is none.
func lowest(values []string) string {
	result, least := values[0], int64(0)
	for _, v := range values {
		if n, ok := cyrusSize(v); ok && n > 0 && (least == 0 || n < least) {
			result, least = v, n
		}
	}
	return result
}

// longest returns the highest number of seconds, or of anything without a unit.
func longest(values []string) string {
	return slices.MaxFunc(values, func(a, b string) int {
		x, _ := cyrusSpan(a, "s")
		y, _ := cyrusSpan(b, "s")
		return cmp.Compare(x, y)
	})
}

// common returns the words that all values have.
func common(values []string) string {
	words := strings.Fields(values[0])
	for _, v := range values[1:] {
		words = slices.DeleteFunc(words, func(w string) bool { return !slices.Contains(strings.Fields(v), w) })
	}
	return strings.Join(words, " ")
}

// union returns the words that any value has.
func union(values []string) string {
	var words []string
	for word := range strings.FieldsSeq(strings.Join(values, " ")) {
		if !slices.Contains(words, word) {
			words = append(words, word)
		}
	}
	return strings.Join(words, " ")
}
