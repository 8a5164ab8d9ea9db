package ldap

import (
	"cmp"
	"context"
	"fmt"
	"slices"
	"strings"

	"github.com/go-ldap/ldap/v3"

	"murder/internal/auth"
	"murder/internal/auth/template"
)

const (
	// maxGroups is how many groups of one user are read. Windows allows about 1000.
	maxGroups = 10_000
	// extraGroupSearches is how often a truncated search is repeated without the groups already found. The filter
	// grows each time, so this is for a few multiples of the server's size limit only.
	extraGroupSearches = 4
	// sidsPerSearch keeps the result of a search by SIDs below any usual size limit.
	sidsPerSearch = 200
	// tokenGroups holds the SIDs of all security groups of an Active Directory user, also nested ones and the
	// primary group, which is in neither member nor memberOf: MS-ADTS 3.1.1.4.5.19.
	tokenGroups = "tokenGroups"
)

// group is one group of a user.
type group struct {
	name      string
	attribute string   // that holds name
	dn        *ldap.DN // nil if the user's entry holds only the name
}

// privileged is a group that the configuration gives rights to.
type privileged struct {
	text string   // as configured, after "group:"
	dn   *ldap.DN // nil for a short name
}

func (s *Source) privileged() (groups []privileged) {
	if s.cfg.PrivilegedGroups == nil {
		return nil
	}
	for _, text := range s.cfg.PrivilegedGroups() {
		p := privileged{text: text}
		if IsDN(text) {
			p.dn = parseDN(text)
		}
		groups = append(groups, p)
	}
	return groups
}

// IsDN reports whether a group in the configuration is written as a full DN.
func IsDN(text string) bool {
	dn := parseDN(text)
	return dn != nil && len(dn.RDNs) > 1
}

func (s *Source) usesTokenGroups() bool { return strings.EqualFold(s.cfg.GroupsAttribute, tokenGroups) }

// searchesGroups reports whether groups are read from their own entries, not from the user's.
func (s *Source) searchesGroups() bool { return s.cfg.GroupFilter != "" || s.usesTokenGroups() }

func (s *Source) groupName() string { return cmp.Or(s.cfg.GroupName, "cn") }

// addGroups sets the groups of an account.
func (s *Source) addGroups(ctx context.Context, a *auth.Account, entry *ldap.Entry, protocol string) error {
	var groups []group
	var truncated bool
	var err error
	switch {
	case s.cfg.GroupFilter != "":
		var values template.Values
		if values, err = s.groupValues(ctx, a.Name, entry.DN, protocol); err == nil {
			groups, truncated, err = s.groupsByFilter(ctx, s.groupFilter.Fill(values, ldap.EscapeFilter))
		}
	case s.usesTokenGroups():
		groups, truncated, err = s.groupsBySID(ctx, entry.DN)
	case s.cfg.GroupsAttribute != "":
		var values []string
		values, truncated, err = s.allValues(ctx, entry, s.cfg.GroupsAttribute)
		groups = slices.DeleteFunc(groupsOfValues(values), s.outsideGroupBase)
	}
	if err != nil {
		return err
	}
	if truncated {
		s.warn("the directory returned only some of a user's groups", "user", a.Name, "groups", len(groups),
			"hint", "raise the directory's size limit for bind_dn, or narrow group_base")
	}
	for _, p := range s.privileged() {
		member, err := s.isMember(ctx, groups, p)
		if err != nil {
			return err
		}
		if member {
			a.GroupAliases = append(a.GroupAliases, p.text)
		} else { // a group that only has the same name must not match it
			groups = slices.DeleteFunc(groups, func(g group) bool {
				// Not only EqualFold: in lower case, U+0130 becomes a plain i.
				return strings.EqualFold(g.name, p.text) || slices.Contains(aclNames([]group{g}), p.text)
			})
		}
	}
	a.Groups = aclNames(groups)
	a.DirectoryGroups = len(a.Groups)
	return nil
}

// groupValues returns what fills group_filter. memberUid holds a uid without a domain (RFC 2307), so boss@b.example
// must not get the groups of another entry whose uid is boss: %n is then the whole name.
func (s *Source) groupValues(ctx context.Context, name, dn, protocol string) (template.Values, error) {
	values := template.For(name, protocol)
	values['D'] = dn
	if values['d'] == "" || !s.groupFilter.Uses('n') || s.groupFilter.Uses('d') {
		return values, nil
	}
	r, err := s.search(ctx, s.userQuery("(uid="+ldap.EscapeFilter(values['n'])+")", 2, noAttributes))
	if err != nil {
		return nil, err
	}
	if r.truncated || slices.ContainsFunc(r.entries, func(e *ldap.Entry) bool { return e.DN != dn }) {
		s.warn("another entry has this user's name as its uid, so %n in group_filter is the whole name", "user", name,
			"hint", "use %D or %d in group_filter")
		return values.Whole(), nil
	}
	return values, nil
}

// aclNames returns the names that ACLs may use. Cyrus's ptloader makes them lower case (ptclient/ldap.c), while
// auth_mech: unix compares them as the directory spells them, so both spellings count.
func aclNames(groups []group) (names []string) {
	seen := map[string]bool{"": true}
	for _, spell := range []func(string) string{lowerASCII, strings.ToLower, verbatim} {
		for _, g := range groups {
			if name := spell(g.name); !seen[name] {
				seen[name], names = true, append(names, name)
			}
		}
	}
	return names
}

// lowerASCII is C's tolower for each byte.
func lowerASCII(text string) string {
	lower := []byte(text)
	for i, c := range lower {
		if 'A' <= c && c <= 'Z' {
			lower[i] += 'a' - 'A'
		}
	}
	return string(lower)
}

// groupsOfValues reads an attribute such as memberOf. The name of a DN is its first value.
func groupsOfValues(values []string) []group {
	groups := make([]group, len(values))
	for i, v := range values {
		groups[i].name = v
		if dn := parseDN(v); dn != nil {
			first := dn.RDNs[0].Attributes[0]
			groups[i] = group{name: first.Value, attribute: first.Type, dn: dn}
		}
	}
	return groups
}

// outsideGroupBase reports whether group_base excludes a group. memberOf spans the whole tree, and FreeIPA also lists
// roles, netgroups and rules in it.
func (s *Source) outsideGroupBase(g group) bool {
	return s.groupBase != nil && g.dn != nil && !within(g.dn, s.groupBase)
}

func (s *Source) groupsOfEntries(entries []*ldap.Entry) []group {
	groups := make([]group, len(entries))
	for i, entry := range entries {
		name, _ := namingValue(entry, s.groupName())
		groups[i] = group{name: name, attribute: s.groupName(), dn: parseDN(entry.DN)}
		if strings.EqualFold(name, entry.DN) { // group_name is entryDN or distinguishedName
			groups[i] = groupsOfValues([]string{name})[0]
		}
	}
	return groups
}

// groupsByFilter searches for groups. slapd's size limit applies to the sum of all pages too (slapd.conf(5), limits,
// size.prtotal), so a truncated search is continued by excluding the names already found.
func (s *Source) groupsByFilter(ctx context.Context, filter string) (groups []group, truncated bool, err error) {
	r, err := s.searchAll(ctx, s.groupQuery(filter, s.groupName()))
	groups = s.groupsOfEntries(r.entries)
	for range extraGroupSearches {
		if err != nil || !r.truncated || len(groups) == 0 || len(groups) >= maxGroups {
			break
		}
		found := make([]string, len(groups))
		for i, g := range groups {
			found[i] = g.name
		}
		found = slices.DeleteFunc(found, func(name string) bool { return name == "" })
		r, err = s.search(ctx, s.groupQuery("(&"+filter+"(!"+anyOf(s.groupName(), found)+"))", s.groupName()))
		groups = append(groups, s.groupsOfEntries(r.entries)...)
	}
	return groups, r.truncated, err
}

// groupsBySID reads tokenGroups, which only a search for the entry itself returns, and finds the groups of its SIDs.
func (s *Source) groupsBySID(ctx context.Context, dn string) (groups []group, truncated bool, err error) {
	r, err := s.search(ctx, entryQuery(dn, tokenGroups))
	var sids []string
	if err == nil && len(r.entries) > 0 {
		sids, truncated, err = s.allValues(ctx, r.entries[0], tokenGroups)
	}
	if err != nil {
		return nil, false, err
	}
	if len(sids) == 0 { // every user has a primary group
		return nil, false, fmt.Errorf("%w: %s may not read tokenGroups of %s: add it to the Windows Authorization Access Group",
			auth.ErrUnavailable, s.searchesAs(), dn)
	}
	for batch := range slices.Chunk(sids, sidsPerSearch) {
		r, err := s.searchAll(ctx, s.groupQuery(anyOf("objectSid", batch), s.groupName()))
		if err != nil {
			return nil, false, err
		}
		groups, truncated = append(groups, s.groupsOfEntries(r.entries)...), truncated || r.truncated
	}
	slices.SortFunc(groups, func(a, b group) int { return strings.Compare(lowerASCII(a.name), lowerASCII(b.name)) })
	return groups, truncated, nil
}

// isMember reports whether the privileged group is among a user's groups. A name is unique only under one parent
// (RFC 4512 section 2.3.1), so a short name counts only if it identifies one group.
func (s *Source) isMember(ctx context.Context, groups []group, p privileged) (bool, error) {
	for _, g := range groups {
		switch {
		case p.dn != nil:
			if g.dn != nil && g.dn.EqualFold(p.dn) {
				return true, nil
			}
		case !strings.EqualFold(g.name, p.text):
		case g.dn == nil:
			return true, nil
		default:
			holders, err := s.groupsNamed(ctx, g.attribute, g.name)
			if err != nil {
				return false, err
			}
			other := slices.IndexFunc(holders, func(dn string) bool { return !within(parseDN(dn), g.dn) || !within(g.dn, parseDN(dn)) })
			if other < 0 {
				return true, nil
			}
			s.warn("a group gives no rights because another group has the same name", "group", g.dn.String(), "other", holders[other],
				"hint", "replace group:"+p.text+" in the configuration by group: and the full DN")
		}
	}
	return false, nil
}

// groupsNamed returns the DNs of the groups with a name. Active Directory's distribution lists count only if no
// security group has the name.
func (s *Source) groupsNamed(ctx context.Context, attribute, name string) ([]string, error) {
	q := s.groupQuery("(&"+equals(attribute, name)+s.groupKinds()+")", "groupType")
	q.limit = maxNamesakes
	if !s.searchesGroups() && s.groupBase == nil {
		var err error
		if q.base, err = s.namingContext(ctx); err != nil {
			return nil, err
		}
	}
	entries, err := s.searchVisible(ctx, q)
	var security, lists []string
	for _, entry := range entries {
		// MS-ADTS 2.2.12: GROUP_TYPE_SECURITY_ENABLED is 0x80000000.
		if flags := number(entry.GetEqualFoldAttributeValue("groupType")); flags != 0 && flags&0x80000000 == 0 {
			lists = append(lists, entry.DN)
		} else {
			security = append(security, entry.DN)
		}
	}
	if len(security) == 0 {
		return lists, err
	}
	return security, err
}

// groupKinds returns a filter for the entries that can be a user's group. It leaves out copies that cannot, such as
// the posixGroup entries of FreeIPA's cn=compat when members are found by DN.
func (s *Source) groupKinds() string {
	var kinds string
	if s.cfg.GroupFilter == "" || s.groupFilter.Uses('D') {
		kinds = "(objectClass=group)(objectClass=groupOfNames)(objectClass=groupOfUniqueNames)(objectClass=groupOfURLs)(member=*)(uniqueMember=*)"
	}
	if strings.Contains(strings.ToLower(s.cfg.GroupFilter), "memberuid") {
		kinds += "(objectClass=posixGroup)(memberUid=*)"
	}
	return "(|" + cmp.Or(kinds, "(objectClass=*)") + ")"
}
