package daemon

import (
	"cmp"
	"crypto/tls"
	"errors"
	"fmt"
	"net/netip"
	"strings"
	"sync/atomic"
	"time"

	"murder/cluster/backends"
	"murder/internal/auth"
	"murder/internal/auth/oidc"
	"murder/internal/backend"
	"murder/internal/config"
	"murder/internal/limit"
	"murder/internal/mbox"
	"murder/internal/textfile"
	"murder/internal/tlsconf"
)

// users is where passwords are checked.
type users struct {
	file     *auth.File                   // nil without a file
	groups   *auth.GroupFile              // nil without a file
	apps     atomic.Pointer[auth.AppFile] // nil without a file, and until logins are opened
	failures *limit.Failures
	remotes  map[string]remote
	memories []forgetful
	// login is how mail clients log in, nil until services have been opened for the first time. It outlives a drain.
	login atomic.Pointer[auth.Mechanisms]
}

// failureAddresses bounds the memory of failed logins.
const failureAddresses = 1 << 16

// openSecrets reads the certificate and the users.
func (d *daemon) openSecrets() error {
	c := d.cfg
	if err := d.openCertificates(); err != nil {
		return err
	}
	d.users = &users{failures: limit.NewFailures(c.Users.Failures, c.Users.FailureEvery.Duration, failureAddresses), remotes: map[string]remote{}}
	if c.Users.File != "" {
		file, err := auth.OpenFile(c.Users.File, canonical(&c.Namespace), d.log)
		if err != nil {
			return err
		}
		file.Revocations, d.users.file = d.revocations, file
	}
	if c.Users.GroupsFile != "" {
		groups, err := auth.OpenGroups(c.Users.GroupsFile, canonical(&c.Namespace), d.log)
		if err == nil {
			err = groups.AddPrimary(c.Users.PasswdFile, canonical(&c.Namespace))
		}
		if err != nil {
			return err
		}
		d.users.groups = groups
	}
	return nil
}

func (u *users) reload() error {
	u.forget("")
	if issuers, ok := u.remotes["oidc"].(*oidc.Issuers); ok {
		issuers.Expire()
	}
	var errs []error
	if u.file != nil {
		errs = append(errs, u.file.Reload())
	}
	if u.groups != nil {
		errs = append(errs, u.groups.Reload())
	}
	return errors.Join(errs...)
}

// pause translates: 0 in the file means none, which the package calls negative.
func pause(d config.Duration) time.Duration {
	if d.Duration == 0 {
		return -1
	}
	return d.Duration
}

// secret reads a secret from its file, or takes the one that a trial has in the configuration.
func secret(file, plain string) (string, error) {
	if file == "" {
		return plain, nil
	}
	return textfile.Secret(file)
}

func upper(list []string) []string {
	var words []string
	for _, w := range list {
		words = append(words, strings.ToUpper(w))
	}
	return words
}

func orNil[T any](list []T) []T {
	if len(list) == 0 {
		return nil
	}
	return list
}

func namespace(c *config.Namespace) mbox.Namespace {
	return mbox.Namespace{
		Alt: c.Alt, Dot: !c.UnixHierarchy, UserPrefix: c.UserPrefix, SharedPrefix: c.SharedPrefix,
		AltPrefix: c.AltPrefix, Virtual: c.VirtDomains, DefaultDomain: c.DefaultDomain,
		CrossDomains: c.CrossDomains, Deleted: c.DeletedPrefix, OnlyOtherDomains: c.CrossDomainsOnlyOther,
		KeepCase: !c.LowerUsers, MagicPlus: c.MagicPlus, HideUsers: c.DisableUser, HideShared: c.DisableShared,
		NonMail: []string{c.CalendarPrefix, c.AddressbookPrefix, c.DrivePrefix, c.NotificationsPrefix,
			c.JMAPUpload, c.JMAPSubmission, c.JMAPPush, c.JMAPNotification, c.SieveFolder},
	}
}

// canonical says which user a name means, wherever it is written.
func canonical(c *config.Namespace) func(string) (string, error) {
	ns := namespace(c)
	return func(name string) (string, error) {
		id, err := ns.Canonical(name)
		return string(id), err
	}
}

func servers(names []string) []mbox.Server {
	var list []mbox.Server
	for _, n := range names {
		list = append(list, mbox.Server(n))
	}
	return list
}

// backendSettings translates how backends are reached; each server takes over from the default what
// it does not say itself.
func backendSettings(c *config.Backends, files *tlsconf.Inventory) (s backends.Settings, err error) {
	if s.Default, err = oneBackend(&c.Default, files); err != nil {
		return s, fmt.Errorf("backends.default: %w", err)
	}
	s.Servers, s.Own = map[mbox.Server]backend.Settings{}, map[mbox.Server][]string{}
	for name, b := range c.Servers {
		whole := c.Default
		// A port, a host and a name for certificates belong to one server.
		whole.Host, whole.TLSName, whole.Public = b.Host, b.TLSName, b.Public
		inherit(&whole, &b)
		set, err := oneBackend(&whole, files)
		if err != nil {
			return s, fmt.Errorf("backends.servers.%s: %w", name, err)
		}
		set.Entry = mbox.Server(name)
		s.Servers[mbox.Server(name)], s.Own[mbox.Server(name)] = set, ownKeys(&b)
	}
	return s, nil
}

// inherit overwrites in whole what b says.
func inherit(whole, b *config.Backend) {
	if b.PasswordFile != "" || b.Password != "" {
		whole.PasswordFile, whole.Password = b.PasswordFile, b.Password
	}
	if b.CertFile != "" {
		whole.CertFile, whole.KeyFile = b.CertFile, b.KeyFile
	}
	for _, s := range []struct{ to, from *string }{
		{&whole.Bind, &b.Bind}, {&whole.TLS, &b.TLS}, {&whole.Verify, &b.Verify}, {&whole.CAFile, &b.CAFile}, {&whole.Authname, &b.Authname},
	} {
		if *s.from != "" {
			*s.to = *s.from
		}
	}
	for _, n := range []struct{ to, from *int }{
		{&whole.IMAP, &b.IMAP}, {&whole.LMTP, &b.LMTP}, {&whole.POP3, &b.POP3}, {&whole.Sieve, &b.Sieve}, {&whole.NNTP, &b.NNTP},
		{&whole.HTTP, &b.HTTP}, {&whole.MaxConns, &b.MaxConns},
	} {
		if *n.from != 0 {
			*n.to = *n.from
		}
	}
	whole.Weight, whole.Drain = cmp.Or(b.Weight, whole.Weight), whole.Drain || b.Drain
	if len(b.Pins) > 0 {
		whole.Pins = b.Pins
	}
	if len(b.Mechs) > 0 {
		whole.Mechs = b.Mechs
	}
	whole.AllowPlaintext = whole.AllowPlaintext || b.AllowPlaintext
}

func oneBackend(b *config.Backend, files *tlsconf.Inventory) (set backend.Settings, err error) {
	set = backend.Settings{
		Host:  b.Host,
		Ports: map[backend.Service]int{backend.IMAP: b.IMAP, backend.LMTP: b.LMTP, backend.POP3: b.POP3, backend.Sieve: b.Sieve, backend.NNTP: b.NNTP, backend.HTTP: b.HTTP},
		TLS:   map[string]backend.TLSPolicy{"starttls": backend.StartTLS, "implicit": backend.Implicit, "none": backend.NoTLS}[b.TLS],
		Verify: map[string]backend.Verification{"ca": backend.VerifyCA, "name": backend.VerifyName,
			"pin": backend.VerifyPin, "none": backend.VerifyNone}[b.Verify],
		TLSName: b.TLSName, Pins: b.Pins, Authname: b.Authname, Mechs: orNil(b.Mechs),
		AllowPlaintext: b.AllowPlaintext, MaxConns: b.MaxConns, Drain: b.Drain, Weight: b.Weight, Public: b.Public,
	}
	if b.Bind != "" {
		if set.Bind, err = netip.ParseAddr(b.Bind); err != nil {
			return set, err
		}
	}
	if b.CAFile != "" {
		f, err := files.Open(tlsconf.Paths{CA: b.CAFile})
		if err != nil {
			return set, err
		}
		set.RootCAs = f.CAs
	}
	if b.CertFile != "" {
		f, err := files.Open(tlsconf.Paths{Cert: b.CertFile, Key: b.KeyFile})
		if err != nil {
			return set, err
		}
		set.Certificate = func() (*tls.Certificate, error) { return f.Certificate(), nil }
	}
	set.Password, err = secret(b.PasswordFile, b.Password)
	return set, err
}
