package auth

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"net/netip"
	"slices"
	"strings"
	"unicode"
)

// Every login passes through this file, whatever its credential:
//
//  1. A source finds the account: by checking a password, or by looking up the name in a Proof.
//  2. resolve gives it its canonical name, groups and rights, and refuses it unless it is active.
//  3. authorize decides whether it may log in from this client, and whose session it gets.

// resolve turns what a source returned for a name into the account that logs in.
func (m *Mechanisms) resolve(ctx context.Context, a Account, typed string, c Conn) (Account, error) {
	refuse := func(err error) (Account, error) {
		return Account{}, &SourceError{Source: a.Source, Server: a.Server, Err: err}
	}
	name, err := m.canonical(a.Name)
	if err != nil {
		return refuse(fmt.Errorf("%w: the source returned the name %q, which is not a valid user name: "+
			"make it return the mailbox's owner", ErrUnavailable, a.Name))
	}
	if a.Name = name; typed != name {
		a.Typed = typed
	}
	if err := a.refusal(); err != nil {
		return refuse(err)
	}
	if name != m.counted(typed) {
		if err := m.checkAlias(ctx, a, c); err != nil {
			return refuse(err)
		}
	}
	return m.flagged(a), nil
}

// checkAlias is for an account that was found by another name, such as an address. The sources before its own have
// not been asked about its real name. If one of them has that name, the mailbox is its user's, who may be another
// person. Even where the operator says that they are the same, the alias must not get around that account's state or
// obtain its rights.
func (m *Mechanisms) checkAlias(ctx context.Context, a Account, c Conn) error {
	sources, _ := m.cfg.Source.(chain)
	c.Shown, c.certificate = true, false
	first, err := sources[:min(a.rank, len(sources))].Lookup(ctx, a.Name, c)
	if errors.Is(err, ErrUnknownUser) {
		return nil
	}
	if err != nil {
		return err
	}
	namesake := m.counted(first.Name) == a.Name // there, too, the name may be only an address
	first.Name = a.Name
	if first = m.flagged(first); first.Admin || first.Proxy {
		return fmt.Errorf("%w: %s is an administrator or proxy of source %s, and logs in by that name only", ErrRejected, a.Name, first.Source)
	}
	if namesake && !m.cfg.SharedNames {
		return fmt.Errorf("%w: the mailbox %s belongs to a user of source %s: set users.allow_shared_names if that is the same person", ErrRejected, a.Name, first.Source)
	}
	return nil
}

// lookup finds an account without a password. A source that cannot look up knows everybody.
func (m *Mechanisms) lookup(ctx context.Context, user string, c Conn) (account Account, err error) {
	err = m.ask(ctx, user, func(ctx context.Context, name string) error {
		account = Account{Name: name}
		if source, ok := m.cfg.Source.(AccountSource); ok {
			if account, err = source.Lookup(ctx, name, c); err != nil {
				return err
			}
		}
		account, err = m.resolve(ctx, account, user, c)
		return err
	})
	if err != nil {
		return Account{}, err
	}
	return account, nil
}

// Proof is who a token, a ticket or a certificate has shown to be there.
type Proof struct {
	Name   string   // for the sources, which decide whether the user may log in
	Others []string // further names of the same person that have been verified, such as addresses
	Source string   // of the proof, for the log: "oidc.NAME"; "" for a certificate
	// Subject identifies the person at the issuer, if they may be able to choose Name. See Bindings.
	Subject string
	Groups  []string // in addition to those that the sources know; they grant no administrator or proxy rights

	// AcceptUnknown admits a user whom no source knows: one of UnknownDomains ("*" is any name), or, if there are
	// none, one who has a mailbox.
	AcceptUnknown  bool
	UnknownDomains []string
	// Unprivileged refuses administrators, and proxies that no directory or database knows. The issuer of a token
	// has its own users, and one of them may have the name of a service account.
	Unprivileged bool
}

// Bindings tie an account to the subject of its first token, and that subject to the account.
type Bindings interface {
	// MayBind reports whether the two are bound to each other, or both unbound.
	MayBind(user, subject string) bool
	Bind(ctx context.Context, user, subject string) error
}

// holder returns the account that a proof names.
func (m *Mechanisms) holder(ctx context.Context, p Proof, c Conn) (Account, error) {
	if err := p.checkName(); err != nil {
		return Account{}, err
	}
	c.Shown, c.certificate = true, p.Source == ""
	account, err := m.lookup(ctx, p.Name, c)
	return m.accept(ctx, p, account, err, c)
}

// checkName refuses a name that is distinct at its issuer, but that canonicalization would turn into another user's:
// the Kelvin sign becomes "k" in lower case, "%" becomes "@", and blanks and an empty domain are dropped.
func (p Proof) checkName() error {
	odd := func(r rune) bool { return r > unicode.MaxASCII || r == '%' }
	if p.Source != "" && (strings.ContainsFunc(p.Name, odd) || strings.TrimSpace(p.Name) != p.Name || strings.HasSuffix(p.Name, "@") || strings.Contains(p.Name, " @")) {
		return &SourceError{Source: p.Source, Err: fmt.Errorf("%w: %+.40q is not a valid user name", ErrRejected, p.Name)}
	}
	return nil
}

// accept applies the rules of a proof to the result of looking up its name.
func (m *Mechanisms) accept(ctx context.Context, p Proof, a Account, err error, c Conn) (Account, error) {
	refuse := func(format string, args ...any) (Account, error) {
		return Account{}, &SourceError{Source: p.Source, Err: fmt.Errorf("%w: %s", ErrRejected, fmt.Sprintf(format, args...))}
	}
	if errors.Is(err, ErrUnknownUser) && p.AcceptUnknown {
		listed := func(domain string) bool { return domain == "*" || strings.EqualFold(domain, domainOf(p.Name)) }
		switch {
		case len(p.UnknownDomains) > 0 && !slices.ContainsFunc(p.UnknownDomains, listed):
			return refuse("no source knows the user, whose domain is not in unknown_domains")
		case len(p.UnknownDomains) == 0 && !m.cfg.HasMailbox(m.counted(p.Name)):
			return refuse("no source knows the user, who has no mailbox: set unknown_domains to admit new users")
		}
		a, err = m.resolve(ctx, Account{Name: p.Name, Unlisted: true}, p.Name, c)
	}
	if err != nil {
		return Account{}, err
	}
	if p.Unprivileged && (a.Admin || a.Proxy && a.Server == "") {
		return refuse("%s is an administrator or proxy: set users.%s.allow_admins to accept tokens for such accounts", a.Name, p.Source)
	}
	if p.Subject != "" && m.cfg.Bindings != nil && !m.cfg.Bindings.MayBind(a.Name, p.Subject) {
		return refuse("%s is bound to another token subject, or the subject to another user: if that is wrong, "+
			"run murderctl user unlock USER --reset binding", a.Name)
	}
	a.Source, a.Subject = cmp.Or(p.Source, a.Source), p.Subject
	a.Groups, a.Shown = append(slices.Clip(a.Groups), p.Groups...), p.Groups
	return a, nil
}

// authorize decides whether an account may log in on c and act as authz, "" for itself.
//
// Cyrus: mysasl_proxy_policy (imap/global.c) leaves a login its administrator's rights if it acts for its own name. So a
// session in the name of our identity at the backends is for those whom the operator has named. LMTP opens no session.
func (m *Mechanisms) authorize(ctx context.Context, authc Account, authz string, c Conn, others ...string) (Result, error) {
	if client := m.Client(c).Addr(); !authc.allowedFrom(client) {
		return Result{}, &SourceError{Source: authc.Source, Err: fmt.Errorf("%w: %s is not in the account's allow_nets", ErrRejected, client)}
	}
	if authc.Admin || authc.Proxy {
		m.WatchRights(authc, c)
	}

	r, err := m.actAs(ctx, authc, authz, c, others)
	if err == nil {
		if err := m.checkLockOn(c, r.Account); err != nil {
			return Result{}, &SourceError{Source: authc.Source, Err: err}
		}
	}
	if err == nil && c.Gate != nil {
		if err := c.Gate.Admit(r.Account); err != nil {
			return Result{}, &SourceError{Source: authc.Source, Err: err}
		}
	}
	named := authc.Admin || r.Authz == r.Authc && (authc.Proxy || authc.Source == "file")
	if err == nil && !named && c.Protocol != "lmtp" && slices.Contains(m.rights.Load().BackendIdentities, r.Authz) {
		return Result{}, &SourceError{Source: authc.Source, Err: fmt.Errorf("%w: %s is the cluster's identity at the backends, and is not in users.admins", ErrNotAuthorized, r.Authz)}
	}
	return r, err
}

// actAs returns whose session an account gets if it asks for that of authz.
//
// Cyrus: an identity of proxyservers may become anybody. Here one that is only a proxy cannot become
// an administrator, so that the password of a webmail server is not the key to everything.
//
// Mail clients send the address here although the mailbox is called by the user's id: two names are one person
// if the source says so. Others are further names of authc that have been proven.
func (m *Mechanisms) actAs(ctx context.Context, authc Account, authz string, c Conn, others []string) (Result, error) {
	self := Result{Authc: authc.Name, Authz: authc.Name, Account: authc}
	if authz = c.user(authz); authz == "" || authz == authc.Typed {
		return self, nil
	}
	name, err := m.canonical(authz)
	if err != nil {
		return Result{}, ErrNotAuthorized
	}
	for _, known := range append(others, authc.Name, authc.Typed) {
		if same, err := m.canonical(known); err == nil && same == name {
			return self, nil
		}
	}
	target, err := m.lookup(ctx, authz, c)
	if err != nil {
		if refused := (*StateError)(nil); errors.As(err, &refused) && refused.Name != "" {
			name = m.counted(refused.Name)
		}
		target = m.flagged(Account{Name: name})
	}
	admin := m.administers(authc, target.Name)
	switch {
	case err == nil && target.Source != "" && target.Name == authc.Name:
		return self, nil
	case err != nil && !errors.Is(err, ErrRejected) && (!admin || !errors.Is(err, ErrUnavailable) || !m.cfg.HasMailbox(name)):
		return Result{}, err
	case admin: // also for inactive accounts, whose mail has to be looked after
	case !authc.Proxy, target.Admin:
		return Result{}, ErrNotAuthorized
	case err != nil && !errors.Is(err, ErrUnknownUser): // whether an unknown name has a mailbox is for the map to say
		return Result{}, fmt.Errorf("%w: %s", ErrNotAuthorized, reason(err))
	}
	target.By, target.ByAdmin, target.Credential = authc.Name, admin, authc.Credential
	return Result{Authc: authc.Name, Authz: target.Name, Account: target}, nil
}

// administers reports whether an account has an administrator's rights over a user.
//
// Cyrus: mysasl_proxy_policy (imap/global.c) lets any administrator act as any user, although its manual
// (virtual-domains.rst) limits one whose name has a domain to that domain.
func (m *Mechanisms) administers(a Account, user string) bool {
	domain := domainOf(a.Name)
	return a.Admin && (!m.rights.Load().DomainAdmins || domain == "" || domain == domainOf(user))
}

func domainOf(name string) string {
	_, domain, _ := strings.CutLast(name, "@")
	return domain
}

// allowedFrom reports whether each of the account's lists of networks contains an address. An entry that is
// neither a network nor an address matches nothing.
func (a *Account) allowedFrom(addr netip.Addr) bool {
	addr = addr.Unmap().WithZone("")
	contains := func(entry string) bool {
		if network, err := netip.ParsePrefix(entry); err == nil {
			return network.Contains(addr)
		}
		host, err := netip.ParseAddr(entry)
		return err == nil && host == addr
	}
	for _, list := range a.AllowNets {
		if !slices.ContainsFunc(strings.Fields(strings.ReplaceAll(list, ",", " ")), contains) {
			return false
		}
	}
	return true
}
