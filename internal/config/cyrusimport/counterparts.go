package cyrusimport

import (
	"cmp"
	"strconv"
	"strings"
	"time"

	"murder/internal/config"
)

// A counterpart takes over the value of an option of imapd.conf, or says why it cannot.
type counterpart func(value string) (why string)

// counterpartsIn returns them for all options that mean something by themselves.
func counterpartsIn(c *config.Config) map[string]counterpart {
	ns, be := &c.Namespace, &c.Backends.Default
	return map[string]counterpart{
		"altnamespace": truth(&ns.Alt), "unixhierarchysep": truth(&ns.UnixHierarchy), "crossdomains": truth(&ns.CrossDomains),
		"userprefix": text(&ns.UserPrefix), "sharedprefix": text(&ns.SharedPrefix), "altprefix": text(&ns.AltPrefix),
		"defaultdomain": text(&ns.DefaultDomain), "deletedprefix": text(&ns.DeletedPrefix),

		"username_tolower": func(v string) string {
			if on(v) {
				return ""
			}
			return "capitals never count in names of users here"
		},
		"admins": list(&c.Users.Admins), "proxyservers": list(&c.Users.Proxies), "allowplaintext": truth(&c.Users.AllowPlaintext),
		"failedloginpause": span(&c.Users.Pause, "s"),
		// Cyrus: proc_checklimits counts the sessions of each service by themselves.
		"maxlogins_per_user": number(&c.IMAP.MaxPerUser, &c.POP3.MaxPerUser, &c.NNTP.MaxPerUser),
		"maxlogins_per_host": number(&c.IMAP.MaxPerAddress, &c.POP3.MaxPerAddress, &c.NNTP.MaxPerAddress),
		"maxmessagesize":     size(&c.IMAP.MaxMessage, &c.LMTP.MaxMessage),

		"proxy_authname": text(&be.Authname), "tls_server_ca_file": text(&be.CAFile),

		"servername": text(&c.IMAP.Hostname), "timeout": span(&c.IMAP.IdleTimeout, "m"), "suppress_capabilities": list(&c.IMAP.Suppress),
		"specialusealways": truth(&c.IMAP.SpecialUse), "serverlist": list(&c.IMAP.PlaceOn), "serverlist_select_mode": text(&c.IMAP.Placement),
		"serverlist_select_soft_usage_limit": number(&c.IMAP.FullAt),
		"imap_maxlogins_per_user":            number(&c.IMAP.MaxPerUser), "imap_maxlogins_per_host": number(&c.IMAP.MaxPerAddress),
		"imap_maxmessagesize": size(&c.IMAP.MaxMessage),

		"poptimeout": span(&c.POP3.IdleTimeout, "m"), "popsubfolders": truth(&c.POP3.Subfolders),
		"pop3_maxlogins_per_user": number(&c.POP3.MaxPerUser), "pop3_maxlogins_per_host": number(&c.POP3.MaxPerAddress),

		"sieve_allowreferrals": truth(&c.Sieve.Referrals),

		"nntptimeout": span(&c.NNTP.IdleTimeout, "m"), "newsprefix": text(&c.NNTP.Prefix),
		"nntp_maxlogins_per_user": number(&c.NNTP.MaxPerUser), "nntp_maxlogins_per_host": number(&c.NNTP.MaxPerAddress),

		"lmtp_admins": list(&c.LMTP.Admins), "soft_noauth": truth(&c.LMTP.SoftNoAuth), "lmtp_downcase_rcpt": truth(&c.LMTP.Downcase),
		"lmtp_fuzzy_mailbox_match": truth(&c.LMTP.Fuzzy), "postuser": text(&c.LMTP.PostUser), "lmtp_catchall_mailbox": text(&c.LMTP.Catchall),
		"lmtp_maxmessagesize": size(&c.LMTP.MaxMessage),
	}
}

// ofOneService reports whether an option overrides, for one service, what another says for all.
func ofOneService(key string) bool {
	return strings.Contains(key, "_maxlogins_") || strings.HasSuffix(key, "_maxmessagesize")
}

func truth(to *bool) counterpart {
	return func(v string) string {
		b, ok := cyrusSwitch(v)
		if !ok {
			return "neither yes nor no"
		}
		*to = b
		return ""
	}
}

func text(to *string) counterpart { return func(v string) string { *to = v; return "" } }

func list(to *[]string) counterpart {
	return func(v string) string { *to = strings.Fields(v); return "" }
}

func number(to ...*int) counterpart {
	return func(v string) string {
		n, err := strconv.Atoi(v)
		if err != nil {
			return "not a number"
		}
		for _, to := range to {
			*to = n
		}
		return ""
	}
}

func size(to ...*int64) counterpart {
	return func(v string) string {
		n, ok := cyrusSize(v)
		if !ok {
			return "no size that is understood"
		}
		for _, to := range to {
			*to = n
		}
		return ""
	}
}

// span has the unit of a number without one.
func span(to *config.Duration, unit string) counterpart {
	return func(v string) string {
		d, ok := cyrusSpan(v, unit)
		if !ok {
			return "no duration that is understood"
		}
		*to = config.Duration{d}
		return ""
	}
}

// cyrusBool reads the words for yes and no.
func cyrusBool(v string) (value, ok bool) {
	switch strings.ToLower(v) {
	case "1", "yes", "true", "on", "t", "y":
		return true, true
	case "0", "no", "false", "off", "f", "n":
		return false, true
	}
	return false, false
}

// cyrusSwitch reads them as Cyrus does where it expects them, by their beginning: a comment may follow.
//
// Cyrus: config_parse_switch.
func cyrusSwitch(v string) (value, ok bool) {
	v = strings.ToLower(v) + "  "
	switch {
	case strings.ContainsRune("1yt", rune(v[0])), v[:2] == "on":
		return true, true
	case strings.ContainsRune("0nf", rune(v[0])), v[:2] == "of":
		return false, true
	}
	return false, false
}

// cyrusOff recognises what nobody will miss.
func cyrusOff(v string) bool {
	b, ok := cyrusBool(v)
	return ok && !b
}

// cyrusSpan reads numbers with units, which add up; unit is that of a number at the end without one.
//
// Cyrus: config_parseduration.
func cyrusSpan(v, unit string) (time.Duration, bool) {
	if strings.TrimRight(v, "0123456789") != v {
		v += unit
	}
	var days time.Duration
	if number, rest, ok := strings.Cut(v, "d"); ok {
		n, err := strconv.Atoi(number)
		if err != nil || n < 0 {
			return 0, false
		}
		days, v = time.Duration(n)*24*time.Hour, cmp.Or(rest, "0s")
	}
	d, err := time.ParseDuration(v)
	return days + d, err == nil && d >= 0
}

// cyrusSize reads octets, with K, M or G behind them.
//
// Cyrus: config_parsebytesize.
func cyrusSize(v string) (int64, bool) {
	unit := int64(1)
	lower := strings.TrimSuffix(strings.TrimSuffix(strings.ToLower(v), "b"), "i")
	for suffix, n := range map[string]int64{"k": 1 << 10, "m": 1 << 20, "g": 1 << 30} {
		if rest, ok := strings.CutSuffix(lower, suffix); ok {
			lower, unit = rest, n
		}
	}
	n, err := strconv.ParseInt(strings.TrimSpace(lower), 10, 64)
	return n * unit, err == nil && n >= 0
}
