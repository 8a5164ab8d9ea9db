package cyrusimport

import (
	"cmp"
	"strconv"
	"strings"
	"time"

	"murder/internal/config"
	"murder/internal/cyrusconf/syntax"
)

// A counterpart stores the value of an option of imapd.conf in its key, or says why it cannot.
type counterpart func(value string) (why string)

// A rule translates an option that has a meaning of its own.
type rule struct {
	option   string
	protocol string // whose services count; "" for all
	fallback string // Cyrus's default (lib/imapoptions)
	merge    merge
	set      counterpart
}

func rules(c *config.Config) []rule {
	ns, be := &c.Namespace, &c.Backends.Default
	all := []rule{
		{"altnamespace", "", "yes", firstSet, truth(&ns.Alt)},
		{"unixhierarchysep", "", "yes", firstSet, truth(&ns.UnixHierarchy)},
		{"userprefix", "", ns.UserPrefix, firstSet, text(&ns.UserPrefix)},
		{"sharedprefix", "", ns.SharedPrefix, firstSet, text(&ns.SharedPrefix)},
		{"altprefix", "", ns.AltPrefix, firstSet, text(&ns.AltPrefix)},
		{"deletedprefix", "", ns.DeletedPrefix, firstSet, text(&ns.DeletedPrefix)},
		{"defaultdomain", "", "", firstSet, text(&ns.DefaultDomain)},
		{"username_tolower", "", "yes", firstSet, truth(&ns.LowerUsers)},
		{"crossdomains", "imap", "no", allOn, truth(&ns.CrossDomains)},
		{"crossdomains_onlyother", "imap", "no", firstSet, truth(&ns.CrossDomainsOnlyOther)},
		{"imapmagicplus", "imap", "no", firstSet, truth(&ns.MagicPlus)},
		{"disable_user_namespace", "imap", "no", anyOn, truth(&ns.DisableUser)},
		{"disable_shared_namespace", "imap", "no", anyOn, truth(&ns.DisableShared)},
		{"calendarprefix", "", ns.CalendarPrefix, firstSet, text(&ns.CalendarPrefix)},
		{"addressbookprefix", "", ns.AddressbookPrefix, firstSet, text(&ns.AddressbookPrefix)},
		{"davdriveprefix", "", ns.DrivePrefix, firstSet, text(&ns.DrivePrefix)},
		{"davnotificationsprefix", "", ns.NotificationsPrefix, firstSet, text(&ns.NotificationsPrefix)},
		{"jmapuploadfolder", "", ns.JMAPUpload, firstSet, text(&ns.JMAPUpload)},
		{"jmapsubmissionfolder", "", ns.JMAPSubmission, firstSet, text(&ns.JMAPSubmission)},
		{"jmappushsubscriptionfolder", "", ns.JMAPPush, firstSet, text(&ns.JMAPPush)},
		{"jmapnotificationfolder", "", ns.JMAPNotification, firstSet, text(&ns.JMAPNotification)},
		{"sieve_folder", "", ns.SieveFolder, firstSet, text(&ns.SieveFolder)},

		{"failedloginpause", "", "3s", longest, span(&c.Users.Pause, "s")},
		{"proxy_authname", "", "", firstSet, text(&be.Authname)},
		{"tls_server_ca_file", "", "", firstSet, text(&be.CAFile)},

		{"servername", "imap", "", firstSet, text(&c.IMAP.Hostname)},
		{"timeout", "imap", "32m", firstSet, span(&c.IMAP.IdleTimeout, "m")},
		{"maxmessagesize", "imap", "0", lowest, size(&c.IMAP.MaxMessage)},
		{"suppress_capabilities", "imap", "", union, list(&c.IMAP.Suppress)},
		{"specialusealways", "imap", "yes", firstSet, truth(&c.IMAP.SpecialUse)},
		{"serverlist", "imap", "", firstSet, list(&c.IMAP.PlaceOn)},
		{"serverlist_select_mode", "imap", "", firstSet, text(&c.IMAP.Placement)},
		{"serverlist_select_soft_usage_limit", "imap", "0", firstSet, number(&c.IMAP.FullAt)},

		{"poptimeout", "pop3", "10m", firstSet, span(&c.POP3.IdleTimeout, "m")},
		{"popsubfolders", "pop3", "no", allOn, truth(&c.POP3.Subfolders)},
		{"sieve_allowreferrals", "sieve", "", firstSet, truth(&c.Sieve.Referrals)}, // on in Cyrus, but proxying serves every client
		{"nntptimeout", "nntp", "3m", firstSet, span(&c.NNTP.IdleTimeout, "m")},
		{"newsprefix", "nntp", "", firstSet, text(&c.NNTP.Prefix)},
		{"httptimeout", "http", "5m", firstSet, span(&c.HTTP.IdleTimeout, "m")},

		{"servername", "lmtp", "", firstSet, text(&c.LMTP.Hostname)},
		{"maxmessagesize", "lmtp", "0", lowest, size(&c.LMTP.MaxMessage)},
		{"lmtp_downcase_rcpt", "lmtp", "yes", firstSet, truth(&c.LMTP.Downcase)},
		{"lmtp_fuzzy_mailbox_match", "lmtp", "no", firstSet, truth(&c.LMTP.Fuzzy)},
		{"postuser", "lmtp", "", firstSet, text(&c.LMTP.PostUser)},
		{"lmtp_catchall_mailbox", "lmtp", "", firstSet, text(&c.LMTP.Catchall)},
	}
	// Cyrus: proc_checklimits counts the sessions of each service separately.
	for _, p := range []struct {
		name       string
		user, host *int
	}{
		{"imap", &c.IMAP.MaxPerUser, &c.IMAP.MaxPerAddress}, {"pop3", &c.POP3.MaxPerUser, &c.POP3.MaxPerAddress},
		{"sieve", &c.Sieve.MaxPerUser, &c.Sieve.MaxPerAddress}, {"nntp", &c.NNTP.MaxPerUser, &c.NNTP.MaxPerAddress},
		{"http", &c.HTTP.MaxPerUser, &c.HTTP.MaxPerAddress},
	} {
		all = append(all, rule{"maxlogins_per_user", p.name, "0", lowest, number(p.user)}, rule{"maxlogins_per_host", p.name, "0", lowest, number(p.host)})
	}
	return all
}

func (t *translation) apply(r rule) {
	scope := t.of(r.protocol)
	o := t.pick(scope, r.merge, r.fallback, r.option)
	if o.Value == "" || o.Key == "" && len(scope) == 0 {
		return
	}
	if why := r.set(o.Value); why != "" {
		t.report(o, why)
	}
}

func truth(to *bool) counterpart {
	return func(v string) string {
		b, ok := syntax.Switch(v)
		if !ok {
			return "ignored: the value is neither yes nor no"
		}
		*to = b
		return ""
	}
}

func text(to *string) counterpart { return func(v string) string { *to = v; return "" } }

func list(to *[]string) counterpart {
	return func(v string) string { *to = strings.Fields(v); return "" }
}

func number(to *int) counterpart {
	return func(v string) string {
		n, err := strconv.Atoi(v)
		if err != nil {
			return "ignored: the value is not a number"
		}
		*to = n
		return ""
	}
}

func size(to *int64) counterpart {
	return func(v string) string {
		n, ok := cyrusSize(v)
		if !ok {
			return "ignored: the value is not a size"
		}
		*to = n
		return ""
	}
}

// span has the unit of a number without one.
func span(to *config.Duration, unit string) counterpart {
	return func(v string) string {
		d, ok := cyrusSpan(v, unit)
		if !ok {
			return "ignored: the value is not a duration"
		}
		*to = config.Duration{Duration: d}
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

func on(value string) bool { b, _ := syntax.Switch(value); return b }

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
