package ldap

import (
	"context"
	"fmt"
	"slices"
	"strings"

	"github.com/go-ldap/ldap/v3"

	"murder/internal/auth"
	"murder/internal/auth/template"
)

// maxNamesakes is how many entries with one value of the name attribute are compared.
const maxNamesakes = 20

// namingValue returns the value of an attribute that names an entry. Values have no order (RFC 4511 section 4.1.7), so
// of several only the one in the DN is certain. Otherwise it returns the first, and false.
func namingValue(entry *ldap.Entry, attribute string) (value string, certain bool) {
	values := entry.GetEqualFoldAttributeValues(attribute)
	if len(values) == 0 {
		return "", true
	}
	if !slices.ContainsFunc(values, func(v string) bool { return !strings.EqualFold(v, values[0]) }) {
		return values[0], true
	}
	if dn := parseDN(entry.DN); dn != nil {
		for _, part := range dn.RDNs[0].Attributes {
			if strings.EqualFold(part.Type, attribute) {
				return part.Value, true
			}
		}
	}
	return values[0], false
}

// mailboxName returns the name of the mailbox that an entry opens. user is the name that found the entry.
func (s *Source) mailboxName(ctx context.Context, entry *ldap.Entry, user, protocol string) (string, error) {
	attribute := s.cfg.NameAttribute
	if attribute == "" {
		return user, nil
	}
	name, certain := namingValue(entry, attribute)
	switch {
	case name == "":
		return "", fmt.Errorf("%w: %s has no %s, the attribute that the name setting refers to", auth.ErrUnavailable, entry.DN, attribute)
	case s.cfg.AllowAmbiguousNames:
		return name, nil
	case !certain:
		return "", fmt.Errorf("%w: %s has several values of %s and none is in its DN, so its mailbox is unknown: set name to an attribute with one value",
			auth.ErrUnavailable, entry.DN, attribute)
	case strings.EqualFold(name, user): // the search for user would have found a second entry
		return name, nil
	}
	// uid is unique only under one parent, and sAMAccountName only in one domain of a forest.
	filter := s.filter.Fill(anybody(protocol), verbatim)
	if _, err := ldap.CompileFilter(filter); err != nil { // a wildcard does not fit everywhere
		filter = s.filter.Fill(template.For(name, protocol), ldap.EscapeFilter)
	}
	r, err := s.search(ctx, s.userQuery("(&"+equals(attribute, name)+filter+")", maxNamesakes, attribute))
	if err != nil {
		return "", err
	}
	for _, other := range r.entries {
		if theirs, certain := namingValue(other, attribute); certain && strings.EqualFold(theirs, name) && !strings.EqualFold(other.DN, entry.DN) {
			return "", fmt.Errorf("%w: %s and %s would share the mailbox %s: set name to a unique attribute, or narrow base or filter",
				auth.ErrUnavailable, entry.DN, other.DN, name)
		}
	}
	return name, nil
}

// anybody returns the values that make a filter match every user. They must be filled in verbatim.
func anybody(protocol string) template.Values {
	return template.Values{'u': "*", 'n': "*", 'd': "*", 'D': "*", 's': ldap.EscapeFilter(protocol)}
}

func verbatim(value string) string { return value }
