package ldap

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"strings"
	"time"

	"github.com/go-ldap/ldap/v3"

	"murder/internal/auth"
)

// noAttributes requests only the DN: RFC 4511 section 4.5.1.8.
const noAttributes = "1.1"

// query is one search.
type query struct {
	key        string // of the configuration that base comes from, for errors
	base       string
	scope      int
	filter     string
	limit      int // of entries
	attributes []string
	paged      bool
}

// result is what a search found.
type result struct {
	entries   []*ldap.Entry
	server    string
	truncated bool // by the query's limit or the server's
}

// entryQuery reads attributes of one entry.
func entryQuery(dn string, attributes ...string) query {
	return query{base: dn, scope: ldap.ScopeBaseObject, filter: "(objectClass=*)", limit: 1, attributes: attributes}
}

// userQuery searches below base.
func (s *Source) userQuery(filter string, limit int, attributes ...string) query {
	return query{key: "base", base: s.cfg.Base, scope: ldap.ScopeWholeSubtree, filter: filter, limit: limit, attributes: attributes}
}

// groupQuery searches below group_base, or below base without one.
func (s *Source) groupQuery(filter string, attributes ...string) query {
	q := s.userQuery(filter, maxGroups, attributes...)
	if s.cfg.GroupBase != "" {
		q.key, q.base = "group_base", s.cfg.GroupBase
	}
	return q
}

func (q query) request(timeout time.Duration) *ldap.SearchRequest {
	return &ldap.SearchRequest{
		BaseDN: q.base, Scope: q.scope, DerefAliases: ldap.NeverDerefAliases, Filter: q.filter, Attributes: q.attributes,
		SizeLimit: q.limit, EnforceSizeLimit: true, TimeLimit: max(1, int(timeout/time.Second)),
	}
}

// errHidden is wrapped by the error of a search whose base does not exist or may not be read.
var errHidden = fmt.Errorf("%w", auth.ErrUnavailable)

// search runs a query on the first server that responds. Every error wraps auth.ErrUnavailable.
func (s *Source) search(ctx context.Context, q query) (r result, err error) {
	request := q.request(s.cfg.Timeout)
	err = s.servers.Ask(ctx, func(ctx context.Context, i int) (err error) {
		search := s.pools[i].search
		if q.paged {
			search = s.pools[i].searchPaged
		}
		r.server = s.servers.Name(i)
		r.entries, err = search(ctx, request)
		// slapd.conf(5), limits: a page size that is not allowed gives adminLimitExceeded.
		if r.truncated = hasCode(err, ldap.LDAPResultSizeLimitExceeded) || q.paged && hasCode(err, ldap.LDAPResultAdminLimitExceeded); r.truncated {
			return nil
		}
		return err
	})
	switch {
	case err == nil, errors.Is(err, auth.ErrUnavailable):
	case hasCode(err, ldap.LDAPResultNoSuchObject):
		err = fmt.Errorf("%w: there is no %s, or %s may not see it (32): is %s right?", errHidden, q.base, s.searchesAs(), cmp.Or(q.key, "base"))
	case hasCode(err, ldap.LDAPResultInsufficientAccessRights, ldap.LDAPResultReferral):
		err = fmt.Errorf("%w: searching %s as %s: %w", errHidden, q.base, s.searchesAs(), err)
	case hasCode(err, ldap.ErrorFilterCompile):
		err = fmt.Errorf("%w: filter %s: %w", auth.ErrUnavailable, q.filter, err)
	default:
		err = fmt.Errorf("%w: searching %.300s: %w", auth.ErrUnavailable, q.filter, err)
	}
	return r, err
}

func (s *Source) searchesAs() string { return cmp.Or(s.cfg.BindDN, "an anonymous client") }

// searchVisible is search for entries that the service account need not be allowed to read.
func (s *Source) searchVisible(ctx context.Context, q query) ([]*ldap.Entry, error) {
	r, err := s.search(ctx, q)
	if errors.Is(err, errHidden) {
		return nil, nil
	}
	return r.entries, err
}

// searchAll is search that repeats a truncated query in pages. Most results fit one response, and those should not
// occupy an exclusive connection.
func (s *Source) searchAll(ctx context.Context, q query) (result, error) {
	r, err := s.search(ctx, q)
	if err != nil || !r.truncated || len(r.entries) >= q.limit {
		return r, err
	}
	q.paged = true
	paged, err := s.search(ctx, q)
	if err == nil && paged.truncated && len(paged.entries) < len(r.entries) { // the server does not allow paging
		return r, nil
	}
	return paged, err
}

// allValues returns the values of an attribute, up to about maxGroups. Active Directory returns more than MaxValRange
// (1500) values in parts, as "memberOf;range=0-1499": MS-ADTS 3.1.1.3.1.3.3.
func (s *Source) allValues(ctx context.Context, entry *ldap.Entry, attribute string) (values []string, truncated bool, err error) {
	for {
		part, last := valueRange(entry, attribute)
		values = append(values, part...)
		if last == "*" || len(part) == 0 || len(values) >= maxGroups {
			return values, last != "*", nil
		}
		r, err := s.search(ctx, entryQuery(entry.DN, fmt.Sprintf("%s;range=%d-*", attribute, number(last)+1)))
		if err != nil || len(r.entries) == 0 {
			return values, true, err
		}
		entry = r.entries[0]
	}
}

// valueRange returns the values in an entry and the index of the last one, which is "*" if no more follow.
func valueRange(entry *ldap.Entry, attribute string) (values []string, last string) {
	for _, a := range entry.Attributes {
		if span, ok := strings.CutPrefix(strings.ToLower(a.Name), strings.ToLower(attribute)+";range="); ok {
			_, last, _ = strings.Cut(span, "-")
			return a.Values, last
		}
	}
	return entry.GetEqualFoldAttributeValues(attribute), "*"
}

// namingContext returns the root of the tree that holds base: RFC 4512 section 5.1.2. It is base itself if the
// server does not say.
func (s *Source) namingContext(ctx context.Context) (string, error) {
	if root := s.root.Load(); root != nil {
		return *root, nil
	}
	entries, err := s.searchVisible(ctx, entryQuery("", "namingContexts"))
	if err != nil {
		return "", err
	}
	root, base := "", parseDN(s.cfg.Base)
	for _, dse := range entries {
		for _, candidate := range dse.GetEqualFoldAttributeValues("namingContexts") {
			if len(candidate) > len(root) && within(base, parseDN(candidate)) {
				root = candidate
			}
		}
	}
	root = cmp.Or(root, s.cfg.Base)
	s.root.Store(&root)
	return root, nil
}

// parseDN returns nil if text is not a DN.
func parseDN(text string) *ldap.DN {
	dn, err := ldap.ParseDN(text)
	if err != nil || len(dn.RDNs) == 0 || len(dn.RDNs[0].Attributes) == 0 {
		return nil
	}
	return dn
}

// within reports whether dn is base or below it.
func within(dn, base *ldap.DN) bool {
	return dn != nil && base != nil && (base.EqualFold(dn) || base.AncestorOfFold(dn))
}

// equals returns the filter that compares an attribute with a value.
func equals(attribute, value string) string {
	return "(" + attribute + "=" + ldap.EscapeFilter(value) + ")"
}

// anyOf returns the filter that matches any of the values.
func anyOf(attribute string, values []string) string {
	var b strings.Builder
	for _, v := range values {
		b.WriteString(equals(attribute, v))
	}
	return "(|" + b.String() + ")"
}
