package ldap

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"

	"github.com/go-ldap/ldap/v3"

	"murder/internal/auth"
	"murder/internal/auth/template"
)

// sample is how many entries Check looks at.
const sample = 20

// Check finds mistakes of the configuration that would let nobody in. It looks at some of the users whom the filter
// finds.
func (s *Source) Check(ctx context.Context) error {
	everybody := s.filter.Fill(anybody("imap"), verbatim)
	if err := errors.Join(readable("filter", everybody), readable("group_filter", s.groupFilter.Fill(anybody("imap"), verbatim))); err != nil {
		return err
	}
	r, err := s.search(ctx, s.userQuery(everybody, sample, s.attributes...))
	if err != nil {
		s.cfg.Logger.Debug("no sample of users", "source", s.cfg.Name, "err", err) // a directory may list none
	}
	named := slices.ContainsFunc(r.entries, func(e *ldap.Entry) bool { return e.GetEqualFoldAttributeValue(s.cfg.NameAttribute) != "" })
	if s.cfg.NameAttribute != "" && len(r.entries) > 0 && !named {
		return auth.From(r.server, fmt.Errorf("%w: none of %d users has %s, the attribute that name refers to: for example %s", auth.ErrUnavailable, len(r.entries), s.cfg.NameAttribute, r.entries[0].DN))
	}
	// Every login searches for groups, so a wrong group_base refuses everybody.
	switch {
	case s.usesTokenGroups() && len(r.entries) > 0:
		_, _, err = s.groupsBySID(ctx, r.entries[0].DN)
	case s.searchesGroups():
		values := template.For("murder-config-check", "imap")
		values['D'] = s.cfg.Base
		_, err = s.search(ctx, s.groupQuery(cmp.Or(s.groupFilter.Fill(values, ldap.EscapeFilter), "(objectSid=0)"), noAttributes))
	default:
		return nil
	}
	if err != nil {
		return fmt.Errorf("searching for groups: %w", err)
	}
	return nil
}

// readable reports what is wrong with the syntax of a filter.
func readable(key, filter string) error {
	if filter == "" {
		return nil
	}
	_, err := ldap.CompileFilter(filter)
	// RFC 4515 section 3 writes brackets in values as \28 and \29. The library takes "(uid=a(mail=a)" for one value.
	if opened, closed := strings.Count(filter, "("), strings.Count(filter, ")"); opened != closed {
		err = fmt.Errorf("it has %d brackets ( and %d )", opened, closed)
	}
	if err != nil {
		return fmt.Errorf("%w: %s %s: %w", auth.ErrUnavailable, key, filter, err)
	}
	return nil
}
