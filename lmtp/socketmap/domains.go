package socketmap

import (
	"strings"
	"sync/atomic"
	"time"

	"murder/lmtp"
)

// Domains limits lookups to the site's mail domains. An MTA also queries its routing tables for outgoing mail, and the resolver
// alone would match jane@partner.example to the local jane, or to a fallback recipient.
//
// Without a list, recipient checks allow every domain, and routing is limited by unlisted.
// The methods may be called from any goroutine.
type Domains struct {
	// OnBackendLookup, if set, is called when LastBackendLookup changes, before the response to that query.
	OnBackendLookup func()

	names  atomic.Pointer[map[string]bool] // nil for no limit
	routed atomic.Bool                     // a routing map has been queried
	direct atomic.Pointer[time.Time]       // see LastBackendLookup
}

// Set replaces the domains. They are in lowercase ASCII, without a trailing dot.
func (d *Domains) Set(domains []string) {
	if len(domains) == 0 {
		d.names.Store(nil)
		return
	}

	names := make(map[string]bool, len(domains))
	for _, name := range domains {
		names[name] = true
	}
	d.names.Store(&names)
}

// Needed reports whether no domains are set although an MTA routes mail by these lookups.
func (d *Domains) Needed() bool { return d.routed.Load() && d.names.Load() == nil }

// LastBackendLookup returns when a query last could route mail past the frontends, to within a second, or the zero time.
func (d *Domains) LastBackendLookup() time.Time {
	if at := d.direct.Load(); at != nil {
		return *at
	}
	return time.Time{}
}

// note records a query that may route mail.
func (d *Domains) note(table, key string) {
	direct := routes(table, key) && table != "transport-proxy"
	if direct && time.Since(d.LastBackendLookup()) > time.Second {
		d.direct.Store(new(time.Now()))
		if d.OnBackendLookup != nil {
			d.OnBackendLookup()
		}
	}
	if !d.routed.Load() && routes(table, key) {
		d.routed.Store(true)
	}
}

func isTransport(table string) bool { return table == "transport" || table == "transport-proxy" }

// routes reports whether an MTA may route mail by a query. Scripts also query the backend map, but with user names.
func routes(table, key string) bool {
	return isTransport(table) || table == "backend" && strings.Contains(key, "@")
}

// unlisted reports whether a routing query is for a domain that is not known to be the site's. It may then match only a mailbox
// in that very domain. The MTA sends the site's other mail by its default route, which leads to a frontend.
func (d *Domains) unlisted(table string, a lmtp.Address, defaultDomain string) bool {
	isDefault := a.Domain() != "" && strings.EqualFold(a.Domain(), defaultDomain)
	return d.names.Load() == nil && routes(table, a.Path) && !isDefault
}

// excludes reports whether a key is outside the site. It needs no mailbox map, so outgoing mail does not wait for a quorum.
//
// Postfix: besides addresses, transport(5) has the keys "domain", ".domain" and "*".
func (d *Domains) excludes(table string, a lmtp.Address) bool {
	names := d.names.Load()
	if a.Domain() == "" {
		return a.Path == "*" || strings.HasPrefix(a.Path, ".") || names != nil && isTransport(table)
	}
	return names != nil && !(*names)[strings.ToLower(strings.TrimSuffix(a.Domain(), "."))]
}

// excludesFallback reports whether a key without a domain has matched only the catchall or the backend for unknown users. Such a
// key may itself be another site's domain.
func (d *Domains) excludesFallback(a lmtp.Address, route lmtp.Route) bool {
	return a.Domain() == "" && route.Instead && !route.Shared && d.names.Load() != nil
}
