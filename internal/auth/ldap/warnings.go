package ldap

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"slices"
	"strings"
	"time"

	"github.com/go-ldap/ldap/v3"

	"murder/internal/auth"
)

const (
	// maxScanned is how many users Warnings reads, and scanFor for how long.
	maxScanned = 50_000
	scanFor    = 15 * time.Second
	// maxListed is how many entries one warning names.
	maxListed = 10
)

// Warnings names the users and groups that the filters find but that a login refuses or ignores, each time with the key
// that changes it. None of them makes the configuration unusable.
func (s *Source) Warnings(ctx context.Context) []string {
	ctx, cancel := context.WithTimeout(ctx, scanFor)
	defer cancel()
	warnings := s.groupWarnings(ctx)
	for _, attribute := range s.cfg.IgnoreState {
		if !slices.ContainsFunc(append(stateAttributes(), lockout), func(a string) bool { return strings.EqualFold(a, attribute) }) {
			warnings = append(warnings, "ignore_state lists "+attribute+", which is not an account state attribute")
		}
	}
	r, err := s.searchAll(ctx, s.userQuery(s.filter.Fill(anybody("imap"), verbatim), maxScanned, s.attributes...))
	found := findings{}
	owners := map[string]string{} // DN by mailbox
	for _, entry := range r.entries {
		s.checkName(entry, owners, found)
		s.checkGroupBase(entry, found)
		if err == nil {
			err = s.checkState(ctx, entry, found)
		}
	}
	warnings = append(warnings, found.lines()...)
	switch {
	case err != nil:
		warnings = append(warnings, "not all users were checked: "+err.Error())
	case r.truncated:
		warnings = append(warnings, fmt.Sprintf("only %d users were checked: that is the size limit of the directory or of this check", len(r.entries)))
	}
	return warnings
}

// findings holds DNs by what is to be said about them.
type findings map[string][]string

func (f findings) add(text string, dns ...string) { f[text] = append(f[text], dns...) }

func (f findings) lines() (lines []string) {
	for _, text := range slices.Sorted(maps.Keys(f)) {
		dns := slices.Compact(slices.Sorted(slices.Values(f[text])))
		line := text + ": " + strings.Join(dns[:min(len(dns), maxListed)], "; ")
		if len(dns) > maxListed {
			line += fmt.Sprintf("; and %d more", len(dns)-maxListed)
		}
		lines = append(lines, line)
	}
	return lines
}

func (s *Source) checkName(entry *ldap.Entry, owners map[string]string, found findings) {
	attribute := s.cfg.NameAttribute
	if attribute == "" || s.cfg.AllowAmbiguousNames {
		return
	}
	const remedy = " (change name, or set allow_ambiguous_names)"
	name, certain := namingValue(entry, attribute)
	name = strings.ToLower(name)
	switch {
	case !certain:
		found.add("refused because they have several values of "+attribute+remedy, entry.DN)
	case owners[name] != "":
		found.add("refused because they have the same "+attribute+remedy, owners[name], entry.DN)
	case name != "":
		owners[name] = entry.DN
	}
}

func (s *Source) checkGroupBase(entry *ldap.Entry, found findings) {
	if s.groupBase == nil || s.cfg.GroupsAttribute == "" {
		return
	}
	values, _ := valueRange(entry, s.cfg.GroupsAttribute)
	for i, g := range groupsOfValues(values) {
		if s.outsideGroupBase(g) {
			found.add("groups that are ignored because they are outside group_base (widen or remove it to use them)", values[i])
		}
	}
}

func (s *Source) checkState(ctx context.Context, entry *ldap.Entry, found findings) error {
	state, detail, err := s.state(ctx, entry, s.ignores(lockout))
	attribute, _, _ := strings.Cut(detail, ";")
	switch {
	case err != nil:
		return err
	case state != auth.Active:
		found.add(fmt.Sprintf("%v, so refused with every credential (unless ignore_state lists %s)", state, attribute), entry.DN)
	case hasPassed(s.stateValue(entry, passwordExpiry), time.Now()):
		found.add("password expired (unless ignore_state lists "+passwordExpiry+")", entry.DN)
	case isTrue(s.stateValue(entry, passwordReset), time.Now()):
		found.add("password must be changed (unless ignore_state lists "+passwordReset+")", entry.DN)
	case s.stateValue(entry, "userAccountControl") != "" && entry.GetEqualFoldAttributeValue("accountExpires") == "" && !s.ignores("accountExpires"):
		found.add("accountExpires cannot be read, so expiry blocks only passwords (let bind_dn read it, or replicate it to the global catalog)", entry.DN)
	}
	return nil
}

// groupWarnings checks the groups that the configuration gives rights to.
func (s *Source) groupWarnings(ctx context.Context) (warnings []string) {
	if s.cfg.GroupFilter == "" && s.cfg.GroupsAttribute == "" {
		return nil
	}
	attribute := "cn"
	if s.searchesGroups() {
		attribute = s.groupName()
	}
	for _, p := range s.privileged() {
		if p.dn != nil {
			if _, err := s.search(ctx, entryQuery(p.text, noAttributes)); errors.Is(err, errHidden) {
				warnings = append(warnings, fmt.Sprintf("group:%s does not exist in this directory, or %s may not see it", p.text, s.searchesAs()))
			} else if !within(p.dn, parseDN(s.groupQuery("").base)) && (s.searchesGroups() || s.groupBase != nil) {
				warnings = append(warnings, fmt.Sprintf("group:%s gives no rights because it is outside group_base", p.text))
			}
		} else if dns, err := s.groupsNamed(ctx, attribute, p.text); err == nil && len(dns) > 1 {
			warnings = append(warnings, fmt.Sprintf("group:%s gives no rights because several groups have that name (write group: and the full DN instead): %s",
				p.text, strings.Join(dns, "; ")))
		}
	}
	return warnings
}
