// Package profile extracts from a Cyrus configuration the options that both servers of a pair should share. A profile has
// no secret, so it may leave the host.
package profile

import (
	"cmp"
	"fmt"
	"maps"
	"regexp"
	"slices"

	"murder/internal/cyrusconf/merge"
	"murder/internal/cyrusconf/syntax"
	"murder/internal/hostcall"
)

const (
	// Path is where murder-sync-watch.service publishes the profile for the agent, which cannot read imapd.conf.
	Path = "/run/murder-sync-watch/options.json"
	// MayDiffer is our option in imapd.conf for intended differences. Cyrus accepts unknown options (libconfig.c, config_read_file).
	MayDiffer = "murder_may_differ"

	maxValue = 1024
)

// Read returns the profile of the files as they are now.
const Read hostcall.Request[struct{}, Profile] = "profile"

// Profile is part of the protocol between releases: a value's spelling must not change.
type Profile struct {
	Server string `json:"server"`
	// Options includes defaults. An option that is absent is not compared.
	Options map[string]string `json:"options"`
	// SMTPHost is the MTA for Sieve's mail, or empty for sendmail. If it needs a login, it is hidden, so that no replica inherits it.
	SMTPHost string `json:"smtp_host,omitempty"`
	// ReadOnly means that users could change nothing, or get no mail.
	ReadOnly bool `json:"read_only,omitempty"`
	// DefaultPartition means that imapd has that option.
	DefaultPartition bool `json:"default_partition,omitempty"`
	// Unreadable means that the configuration could not be parsed. The other fields are then empty.
	Unreadable bool `json:"unreadable,omitempty"`
}

var programs = []string{"imapd", "lmtpd", "pop3d", "timsieved"}

// Of returns the profile of the server on a host.
func Of(conf *merge.Server, hostname string) Profile {
	p := Profile{Server: cmp.Or(conf.Option("servername"), hostname), Options: map[string]string{}}
	for name := range compared {
		p.Options[name] = withOverrides(conf, name)
	}

	p.DefaultPartition = conf.Option("defaultpartition") != ""
	for _, program := range []string{"imapd", "lmtpd"} {
		p.ReadOnly = p.ReadOnly || value(conf, program, "readonly") == "yes" || value(conf, program, "replicaonly") == "yes"
	}
	if value(conf, "lmtpd", "smtp_backend") == "host" {
		p.SMTPHost = value(conf, "lmtpd", "smtp_host")
		if value(conf, "lmtpd", "smtp_auth_authname") != "" || value(conf, "lmtpd", "smtp_auth_password") != "" {
			p.SMTPHost = hidden
		}
	} else {
		p.Options["smtp_host"] = "" // it has no effect
	}

	for _, name := range syntax.Words(conf.Option(MayDiffer)) {
		delete(p.Options, name)
	}
	return p
}

// withOverrides names programs, because their services can have other names on the other server.
func withOverrides(conf *merge.Server, name string) string {
	general := value(conf, "", name)
	text := general
	for _, program := range programs {
		if own := value(conf, program, name); own != general {
			text += fmt.Sprintf(" (%s: %s)", program, own)
		}
	}
	return text
}

// joinedLine matches a value to which a stray backslash has added the next option, which could be a password.
var joinedLine = regexp.MustCompile(`(?i)\w:(\s|$)|(pass\w*|pw|secrets?):`)

func value(conf *merge.Server, program, name string) string {
	v := conf.OptionOf(program, name)
	if former := formerNames[name]; v == "" && former != "" {
		v = conf.OptionOf(program, former)
	}

	o := compared[name]
	if v = cmp.Or(v, o.cyrusDefault); v != "" {
		v = o.normalize(v)
	}
	if len(v) > maxValue || joinedLine.MatchString(v) {
		return hidden
	}
	return v
}

// Differences returns the sorted names of the options that differ. It skips those that either side's release does not compare.
func Differences(a, b Profile) []string {
	return slices.DeleteFunc(slices.Sorted(maps.Keys(compared)), func(name string) bool {
		first, inA := a.Options[name]
		second, inB := b.Options[name]
		return !inA || !inB || first == second
	})
}
