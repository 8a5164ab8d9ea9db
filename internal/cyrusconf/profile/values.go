package profile

import (
	"regexp"
	"slices"
	"strconv"
	"strings"

	"murder/internal/cyrusconf"
	"murder/internal/cyrusconf/syntax"
)

// These functions give one spelling to values that mean the same to Cyrus (libconfig.c: config_read_file,
// config_parseduration and config_parsebytesize).

const (
	hidden      = "(set)"
	minute, day = 60, 24 * 60 * 60
)

func asPresence(string) string { return hidden }

func asText(v string) string {
	folders := strings.Split(v, "|")
	for i, f := range folders {
		folders[i] = strings.Join(syntax.Words(f), " ")
	}
	return strings.Join(folders, "|")
}

func asSet(v string) string {
	return strings.Join(slices.Compact(slices.Sorted(slices.Values(syntax.Words(v)))), " ")
}

func asSwitch(v string) string {
	if on, _ := syntax.Switch(v); on {
		return "yes"
	}
	return "no"
}

func asKeyword(v string) string {
	switch v = strings.ToLower(v); v {
	case "1", "yes", "t", "true":
		return "on"
	case "0", "no", "f", "false":
		return "off"
	}
	return v
}

// asSMTPHost hides what is not an address, such as a URL with a password.
func asSMTPHost(v string) string {
	v = strings.ReplaceAll(strings.ToLower(v), "/noauth", "") // implied without a login: smtpclient.c, smtpclient_open_host
	if (cyrusconf.Outgoing{SMTPHost: v}).Validate() != nil {
		return hidden
	}

	if host, _, _ := strings.Cut(v, "/"); !strings.Contains(host, ":") {
		return host + ":25" + v[len(host):] // the service "smtp": backend.c, backend_connect
	}
	return v
}

func asSize(unit int64) func(string) string {
	return asQuantity(map[string]int64{"": unit, "b": 1, "k": 1 << 10, "m": 1 << 20, "g": 1 << 30}, "B")
}

func asDuration(unit int64) func(string) string {
	return asQuantity(map[string]int64{"": unit, "s": 1, "m": minute, "h": 60 * minute, "d": day}, "s")
}

var term = regexp.MustCompile(`^(\d+) *([a-z]?)(?:i?b)?`)

// asQuantity prefers a number in the option's default unit, which every version of Cyrus accepts.
func asQuantity(units map[string]int64, smallest string) func(string) string {
	return func(v string) string {
		var total int64
		for rest := strings.ToLower(v); rest != ""; {
			m := term.FindStringSubmatch(rest)
			if m == nil {
				return v
			}
			n, err := strconv.ParseInt(m[1], 10, 64)
			if err != nil || units[m[2]] == 0 {
				return v
			}
			total, rest = total+n*units[m[2]], rest[len(m[0]):]
		}

		if total%units[""] != 0 {
			return strconv.FormatInt(total, 10) + smallest
		}
		return strconv.FormatInt(total/units[""], 10)
	}
}
