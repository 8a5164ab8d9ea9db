package daemon

import (
	"cmp"
	"context"
	"crypto/rand"
	"crypto/sha256"
	"fmt"
	"maps"
	"slices"
	"strings"
	"sync/atomic"

	"murder/cluster/backends"
	"murder/cluster/backends/grants"
	"murder/fsm"
	"murder/internal/auth"
	"murder/internal/auth/pwhash"
	"murder/internal/config"
	"murder/internal/limit"
	"murder/internal/mbox"
	"murder/mupdate"
)

// identities are the MUPDATE logins of the configuration file and, after those, of the backend registry.
// It implements mupdate.Roles and auth.ServiceDirectory.
type identities struct {
	file      atomic.Pointer[fileIdentities]
	state     func() *fsm.View
	registry  *backends.Registry
	grants    grants.Service
	proxy     bool         // mupdate.allow_proxy
	suspended func() error // while it fails, no identity has a role; may be nil
}

type fileIdentities struct {
	roles    map[string]mupdate.Identity
	accounts map[string]auth.Service
	folded   map[string]string // names by their lower case
	peers    []mupdate.PeerRule
	mechs    []string // the SCRAM mechanisms for which all have keys

	passwords string // a digest of each first password, for sharedSettings
}

func (d *daemon) authenticatesBackends() bool {
	return d.cfg.Listens("mupdate") || d.cfg.Listens("replication")
}

// loadIdentities reads the identities at startup and on a reload. After an error the previous ones stay.
func (d *daemon) loadIdentities(cfg *config.Config) error {
	c := &cfg.MUPDATE
	if d.authenticatesBackends() { // other nodes need not be able to read the passwords
		if err := d.identities.load(c); err != nil {
			return err
		}
	} else {
		d.identities.file.Store(&fileIdentities{}) // as the leader, it still verifies the registry's logins for agents
	}
	logins := map[string][]mbox.Server{}
	for name, id := range c.Identities {
		logins[name] = servers(id.Servers)
	}
	d.identities.registry.SetLogins(logins, authorizedBackends(c), cfg.Move.Authname)
	return nil
}

func (ids *identities) load(c *config.MUPDATE) (err error) {
	f := &fileIdentities{roles: map[string]mupdate.Identity{}, accounts: map[string]auth.Service{}, folded: map[string]string{},
		mechs: []string{auth.ScramSHA256, auth.ScramSHA1}}
	for _, name := range slices.Sorted(maps.Keys(c.Identities)) {
		if err := f.add(name, c.Identities[name], ids.proxy); err != nil {
			return fmt.Errorf("mupdate identity %s: %w", name, err)
		}
	}
	if f.peers, err = peerRules(c.Peers); err != nil {
		return err
	}
	ids.file.Store(f)
	return nil
}

func (f *fileIdentities) add(name string, id config.Identity, proxy bool) error {
	order, err := mbox.ParseOrder(id.Order)
	if err != nil {
		return err
	}
	password, err := secret(id.PasswordFile, id.Password)
	if err != nil {
		return err
	}
	f.passwords += fmt.Sprintf("%x", sha256.Sum256([]byte(password)))
	first, locked, err := storedPassword(name, "", password)
	if err != nil {
		return err
	}
	account := auth.Service{Account: auth.Account{Name: name, Admin: id.Role == "admin", Proxy: proxy}, Passwords: []auth.Password{{Hash: first}}}
	if locked {
		account.State = auth.Locked
	}
	if id.SecondPasswordFile != "" {
		second, _, err := storedPassword(name, id.SecondPasswordFile, "")
		if err == nil {
			second, err = pwhash.Second(first, second)
		}
		if err != nil {
			return fmt.Errorf("second_password_file: %w", err)
		}
		account.Passwords = append(account.Passwords, auth.Password{Hash: second})
	}
	if _, none := first.(pwhash.None); !none && !locked {
		keys, keyed := first.(pwhash.Keyed)
		f.mechs = slices.DeleteFunc(f.mechs, func(mech string) bool { return !keyed || !keys.Has(mech) })
	}
	f.folded[strings.ToLower(name)], f.accounts[name] = name, account
	rights := identityRights(id)
	rights.Order = order
	f.roles[name] = rights
	return nil
}

func identityRights(id config.Identity) mupdate.Identity {
	return mupdate.Identity{
		Role:    map[string]mupdate.Role{"": mupdate.Reader, "reader": mupdate.Reader, "backend": mupdate.Backend, "admin": mupdate.Admin}[id.Role],
		Servers: servers(id.Servers), Takeover: id.Takeover, Permissive: id.Permissive, Unified: id.Unified,
	}
}

// storedPassword reads a password or a hash.
func storedPassword(name, file, plain string) (h pwhash.Hash, locked bool, err error) {
	password, err := secret(file, plain)
	if err != nil {
		return nil, false, err
	}
	if password == "" { // by certificate alone; SCRAM is offered only where every identity has keys
		password = rand.Text()
	}
	if !strings.HasPrefix(password, "$") && !strings.HasPrefix(password, "{") {
		password = "{PLAIN}" + password
	}
	h, err = pwhash.ParseFor(name, password)
	return h, pwhash.IsLocked(password), err
}

// canonical returns a name as it is configured. Cyrus: names differ neither in case nor in blanks around them.
func (ids *identities) canonical(name string) (string, error) {
	f, name := ids.file.Load(), strings.TrimSpace(name)
	if _, exact := f.roles[name]; exact {
		return name, nil
	}
	lower := strings.ToLower(name)
	return cmp.Or(f.folded[lower], lower), nil
}

func (ids *identities) Service(name string) (auth.Service, bool) {
	if account, ok := ids.file.Load().accounts[name]; ok {
		return account, true
	}
	b, ok := ids.state().BackendByAuthname(name)
	if !ok {
		return auth.Service{}, false
	}
	return auth.Service{Account: auth.Account{Name: name, Proxy: ids.proxy}, Passwords: ids.registry.Passwords(b.Login)}, true
}

func (ids *identities) Identity(name string) (mupdate.Identity, bool) {
	if ids.suspended != nil && ids.suspended() != nil {
		return mupdate.Identity{}, false
	}
	if id, ok := ids.file.Load().roles[name]; ok {
		return id, true
	}
	b, ok := ids.state().BackendByAuthname(name)
	if !ok {
		return mupdate.Identity{}, false
	}
	order, _ := mbox.ParseOrder(b.Login.Order) // checked when it was stored
	return mupdate.Identity{Role: mupdate.Backend, Servers: []mbox.Server{b.Name}, Order: order}, true
}

func (ids *identities) KeyMechs() []string            { return ids.file.Load().mechs }
func (ids *identities) PeerRules() []mupdate.PeerRule { return ids.file.Load().peers }

func (ids *identities) LoggedIn(ctx context.Context, r auth.Result) {
	if r.Secret != nil {
		ids.claimBackends(ctx, r.Authc, *r.Secret)
	}
	if r.Label != "" {
		ids.registry.RecordPassword(ctx, r.Authc, r.Label)
	}
}

// mupdateMechanisms returns how MUPDATE clients log in.
func (d *daemon) mupdateMechanisms(failures *limit.Failures) *auth.Mechanisms {
	return auth.NewMechanisms(auth.Config{
		Source: auth.Services{ServiceDirectory: &d.identities}, Canonical: d.identities.canonical,
		Mechs: orNil(upper(d.cfg.MUPDATE.Mechs)), AllowPlaintext: d.cfg.MUPDATE.AllowPlaintext, Pause: pause(d.cfg.Users.Pause),
		Suspended: d.removal.Err, Failures: failures, Logger: d.log, Metrics: d.reg, KeepSecrets: d.isAgent(),
	})
}

// peerRules puts longer prefixes first, because the server takes the first that fits.
func peerRules(list map[string]config.PeerSettings) ([]mupdate.PeerRule, error) {
	var rules []mupdate.PeerRule
	for text, p := range list {
		prefix, err := config.ParsePrefix(text)
		if err != nil {
			return nil, fmt.Errorf("mupdate peer %s: %w", text, err)
		}
		order, err := mbox.ParseOrder(p.Order)
		if err != nil {
			return nil, fmt.Errorf("mupdate peer %s: %w", text, err)
		}
		rules = append(rules, mupdate.PeerRule{Prefix: prefix, Servers: servers(p.Servers), Unified: p.Unified, Order: order})
	}
	slices.SortFunc(rules, func(a, b mupdate.PeerRule) int { return b.Prefix.Bits() - a.Prefix.Bits() })
	return rules, nil
}

// authorizedBackends returns the backends that the MUPDATE identities and peer rules name.
func authorizedBackends(c *config.MUPDATE) (names []mbox.Server) {
	for _, id := range c.Identities {
		names = append(names, servers(id.Servers)...)
	}
	for _, peer := range c.Peers {
		names = append(names, servers(peer.Servers)...)
	}
	return names
}
