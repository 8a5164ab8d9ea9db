package cyrusimport

import (
	"cmp"
	"fmt"
	"maps"
	"slices"
	"strconv"
	"strings"

	"murder/internal/config"
)

// Standalone is a server whose clients and MTA will connect to the frontends instead.
type Standalone struct {
	Name    string
	HasMail bool
	// Values returns an option's value, or "", for each service that runs a program.
	Values func(program, option string) []string
}

// lostBehindFrontends are the unsupported options that a backend cannot apply to the frontends' clients either.
const lostBehindFrontends = `allowanonymouslogin allowapop loginrealms loginuseacl plaintextloginpause plaintextloginalert
	implicit_owner_rights allowdeleted foolstupidclients ignorereference imapidletimeout jmapaccess_url popexpiretime
	allownewnews autocreate_users httpdocroot http_jwt_key_dir dav_realm caldav_realm carddav_realm srvtab sasl_keytab`

// Notes names each option of the server that the frontends lack, with their key if they have one.
func (s Standalone) Notes(frontends []config.Adopted) (notes []string) {
	settings := map[string][]string{}
	for _, frontend := range frontends {
		s.addMissing(settings, frontend)
	}
	for _, option := range slices.Sorted(maps.Keys(settings)) {
		slices.Sort(settings[option])
		notes = append(notes, fmt.Sprintf("The frontends lack this server's %s. Before its users or mail go through them, set there: %s",
			option, strings.Join(slices.Compact(settings[option]), ", ")))
	}

	for option := range strings.FieldsSeq(lostBehindFrontends) {
		for _, value := range s.values("", option) {
			if effect := consequence(option, value); value != "" && effect != "" {
				notes = append(notes, fmt.Sprintf("%s does not apply at the frontends: %s.", option, effect))
				break
			}
		}
	}
	return notes
}

// addMissing applies the server's options to a frontend's settings, and records by option what that changes.
func (s Standalone) addMissing(settings map[string][]string, frontend config.Adopted) {
	c := config.Default(config.Frontend)
	if len(frontend) == 0 { // before 0.6.0
		frontend = c.AdoptedInUse()
	}
	for key := range c.Adopted() {
		if value, ok := frontend[key]; ok {
			_ = c.Set(key, value) // a value that this version cannot read counts as the default
		}
	}

	for _, r := range append(rules(c), s.autocreateRules(c)...) {
		values := slices.DeleteFunc(s.values(r.protocol, r.option), func(v string) bool { return v == "" })
		if len(values) == 0 {
			continue
		}

		before := c.Adopted()
		r.set(r.merge(values))
		for key, value := range c.Adopted() {
			if _, inUse := frontend[key]; inUse && value != before[key] {
				settings[r.option] = append(settings[r.option], key+" = "+value)
			}
		}
	}
}

// autocreateRules also covers the deprecated names (lib/imapoptions).
func (s Standalone) autocreateRules(c *config.Config) []rule {
	onDelivery := func(value string) string {
		if on(value) {
			c.LMTP.UnknownBackend = cmp.Or(c.LMTP.UnknownBackend, s.Name)
		}
		return ""
	}
	onLogin := func(value string) string {
		quota, err := strconv.Atoi(value)
		packaged := err == nil && quota == 0 && !s.HasMail // Debian's file, on which no user relies yet
		c.IMAP.Autocreate = c.IMAP.Autocreate || quota >= 0 && !packaged
		return ""
	}
	return []rule{
		{"autocreate_post", "lmtp", "", anyOn, onDelivery}, {"createonpost", "lmtp", "", anyOn, onDelivery},
		{"autocreate_quota", "imap", "", firstSet, onLogin}, {"autocreatequota", "imap", "", firstSet, onLogin},
	}
}

// values takes "" for all protocols.
func (s Standalone) values(protocol, option string) (values []string) {
	for _, program := range slices.Sorted(maps.Keys(protocols)) {
		if protocol == "" || protocols[program] == protocol {
			values = append(values, s.Values(program, option)...)
		}
	}
	return values
}
