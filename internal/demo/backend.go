// Package demo is a small mail server that replaces a Cyrus backend in `murderd dev`. It serves IMAP with proxy
// authorization and LMTP, and registers every mailbox in the map before it responds OK, as Cyrus does. Administrators also
// get XFER and the replication commands that a move needs.
//
// It keeps everything in memory. A user may do anything below their own INBOX, and an administrator anything anywhere:
// an ACL can only hide a folder from its owner. There are no quotas, annotations, Sieve scripts or TLS.
package demo

import (
	"context"
	"crypto/rand"
	"crypto/subtle"
	"errors"
	"fmt"
	"log/slog"
	"maps"
	"net"
	"slices"
	"strings"
	"sync"
	"time"

	"github.com/emersion/go-imap/v2"
	"github.com/emersion/go-imap/v2/imapserver"
	"github.com/emersion/go-smtp"

	"murder/internal/mbox"
)

// Registrar announces mailboxes to the map. It must be safe for concurrent use.
type Registrar interface {
	// Create reserves and activates a name.
	Create(ctx context.Context, name mbox.Name, loc mbox.Location, acl mbox.ACL) error
	Activate(ctx context.Context, name mbox.Name, loc mbox.Location, acl mbox.ACL) error
	Deactivate(ctx context.Context, name mbox.Name, loc mbox.Location) error
	Delete(ctx context.Context, name mbox.Name) error
}

// registerTimeout bounds how long a client waits for the map.
const registerTimeout = 15 * time.Second

// Config describes a backend.
type Config struct {
	Name      mbox.Server // servername: the server part of the locations it registers
	Namespace mbox.Namespace
	Registrar Registrar
	// Admins may do anything; each may also act for a user (SASL authorization identity).
	Admins map[string]string
	// Users may log in themselves.
	Users map[string]string
	// Peers has the IMAP address of each backend that XFER can reach, and Proxy the entry of Admins that logs in there.
	Peers  map[mbox.Server]string
	Proxy  string
	Logger *slog.Logger
}

// Backend is a running server.
type Backend struct {
	cfg  Config
	imap *imapserver.Server
	lmtp *smtp.Server

	mu         sync.Mutex // guards what follows, and every folder; never held during I/O
	trees      map[mbox.Name]*sync.Mutex
	folders    map[mbox.Name]*folder
	validity   uint32 // the latest UIDVALIDITY
	subscribed map[mbox.UserID]map[mbox.Name]bool
}

// New returns a backend without mailboxes.
func New(cfg Config) *Backend {
	b := &Backend{
		cfg:        cfg,
		trees:      map[mbox.Name]*sync.Mutex{},
		folders:    map[mbox.Name]*folder{},
		validity:   uint32(time.Now().Unix()),
		subscribed: map[mbox.UserID]map[mbox.Name]bool{},
	}
	quiet := slog.NewLogLogger(cfg.Logger.Handler(), slog.LevelDebug)
	b.imap = imapserver.New(&imapserver.Options{
		NewSession: func(c *imapserver.Conn) (imapserver.Session, *imapserver.GreetingData, error) {
			return &c.NetConn().(*adminConn).session, nil, nil
		},
		Caps: imap.CapSet{
			imap.CapIMAP4rev1: {}, imap.CapLiteralPlus: {}, imap.CapSASLIR: {}, imap.CapNamespace: {},
			imap.CapUIDPlus: {}, imap.CapMove: {}, imap.CapUnselect: {}, imap.CapIdle: {},
			imap.CapESearch: {}, imap.CapListExtended: {}, imap.CapListStatus: {},
		},
		InsecureAuth: true,
		Logger:       quiet,
	})
	b.lmtp = smtp.NewServer(smtp.BackendFunc(func(*smtp.Conn) (smtp.Session, error) {
		return &delivery{b: b}, nil
	}))
	b.lmtp.LMTP = true
	b.lmtp.MaxLineLength = 0 // Cyrus has no limit
	b.lmtp.Domain = string(cfg.Name)
	b.lmtp.AllowInsecureAuth = true
	b.lmtp.MaxMessageBytes = 64 << 20
	b.lmtp.ErrorLog = quiet
	return b
}

// ServeIMAP serves until the listener is closed by Close.
func (b *Backend) ServeIMAP(ln net.Listener) error { return b.imap.Serve(adminListener{ln, b}) }

// ServeLMTP serves until the listener is closed by Close.
func (b *Backend) ServeLMTP(ln net.Listener) error { return b.lmtp.Serve(bareListener{ln}) }

// Close ends all sessions.
func (b *Backend) Close() error { return errors.Join(b.imap.Close(), b.lmtp.Close()) }

// admin reports whether the password is that of an administrator of this name.
func (b *Backend) admin(name, password string) bool {
	want, ok := b.cfg.Admins[name]
	return ok && subtle.ConstantTimeCompare([]byte(want), []byte(password)) == 1
}

func (b *Backend) user(name, password string) bool {
	want, ok := b.cfg.Users[name]
	return ok && subtle.ConstantTimeCompare([]byte(want), []byte(password)) == 1
}

func (b *Backend) has(n mbox.Name) bool {
	b.mu.Lock()
	defer b.mu.Unlock()
	return b.folders[n] != nil
}

// sorted returns the names in the map's order.
func (b *Backend) sorted() []mbox.Name {
	b.mu.Lock()
	defer b.mu.Unlock()
	return slices.SortedFunc(maps.Keys(b.folders), mbox.OrderDB.Compare)
}

// tree returns the names of root and of everything below it, in the map's order.
func (b *Backend) tree(root mbox.Name) []mbox.Name {
	b.mu.Lock()
	defer b.mu.Unlock()
	var names []mbox.Name
	for n := range b.folders {
		if _, below := cutTree(n, root); below {
			names = append(names, n)
		}
	}
	slices.SortFunc(names, mbox.OrderDB.Compare)
	return names
}

// lock takes the lock of each name's owner, or the one lock of all shared mailboxes. Like Cyrus's namespace lock, it orders
// the changes that the map receives, and makes clients wait during an XFER.
func (b *Backend) lock(names ...mbox.Name) (unlock func()) {
	var roots []mbox.Name
	for _, n := range names {
		var root mbox.Name
		if owner, ok := b.cfg.Namespace.Owner(n); ok {
			root = b.cfg.Namespace.Inbox(owner)
		}
		roots = append(roots, root)
	}
	slices.Sort(roots)
	var locks []*sync.Mutex
	b.mu.Lock()
	for _, root := range slices.Compact(roots) {
		if b.trees[root] == nil {
			b.trees[root] = new(sync.Mutex)
		}
		locks = append(locks, b.trees[root])
	}
	b.mu.Unlock()
	for _, l := range locks {
		l.Lock()
	}
	return func() {
		for _, l := range locks {
			l.Unlock()
		}
	}
}

var (
	errNoMailbox = no(imap.ResponseCodeNonExistent, "Mailbox does not exist")
	errExists    = no(imap.ResponseCodeAlreadyExists, "Mailbox already exists")
)

// with calls use for a folder, under its owner's lock and b.mu.
func (b *Backend) with(n mbox.Name, use func(*folder)) error {
	defer b.lock(n)()
	return b.peek(n, use)
}

// peek is with for a caller that has the owner's lock, or needs none.
func (b *Backend) peek(n mbox.Name, use func(*folder)) error {
	b.mu.Lock()
	defer b.mu.Unlock()
	f := b.folders[n]
	if f == nil {
		return errNoMailbox
	}
	use(f)
	return nil
}

// publish makes one change in the map.
func (b *Backend) publish(change func(context.Context, Registrar, mbox.Location) error) error {
	ctx, cancel := context.WithTimeout(context.Background(), registerTimeout)
	defer cancel()
	if err := change(ctx, b.cfg.Registrar, mbox.At(b.cfg.Name, partition)); err != nil {
		return no(imap.ResponseCodeUnavailable, fmt.Sprintf("The mailbox map refused: %v", err))
	}
	return nil
}

func (b *Backend) register(n mbox.Name, acl mbox.ACL) error {
	return b.publish(func(ctx context.Context, r Registrar, at mbox.Location) error { return r.Create(ctx, n, at, acl) })
}

func (b *Backend) unregister(n mbox.Name) error {
	return b.publish(func(ctx context.Context, r Registrar, _ mbox.Location) error { return r.Delete(ctx, n) })
}

// activate tells the map that a folder is here. The caller has the owner's lock.
func (b *Backend) activate(n mbox.Name) error {
	var acl mbox.ACL
	if err := b.peek(n, func(f *folder) { acl = f.acl }); err != nil {
		return err
	}
	return b.publish(func(ctx context.Context, r Registrar, at mbox.Location) error { return r.Activate(ctx, n, at, acl) })
}

// create registers a mailbox and creates it; if the map refuses, nothing remains.
func (b *Backend) create(n mbox.Name) error {
	defer b.lock(n)()
	if b.has(n) {
		return errExists
	}
	acl := mbox.ACL("anyone\tlrsp\t")
	if owner, ok := b.cfg.Namespace.Owner(n); ok {
		acl = mbox.ACL(string(owner) + "\tlrswipkxtecda\t")
	}
	if err := b.register(n, acl); err != nil {
		return err
	}
	b.mu.Lock()
	defer b.mu.Unlock()
	b.validity++
	b.folders[n] = newFolder(n, strings.ToLower(rand.Text()), b.validity, acl)
	return nil
}

// remove deletes a mailbox: first in the map, so that nobody finds a name without a mailbox.
func (b *Backend) remove(n mbox.Name) error {
	defer b.lock(n)()
	if !b.has(n) {
		return errNoMailbox
	}
	if err := b.unregister(n); err != nil {
		return err
	}
	b.drop(n)
	return nil
}

// drop deletes folders without telling the map.
func (b *Backend) drop(names ...mbox.Name) {
	b.mu.Lock()
	defer b.mu.Unlock()
	for _, n := range names {
		delete(b.folders, n)
	}
}

// rename moves a mailbox and everything below it. Like Cyrus it tells the map name by name.
func (b *Backend) rename(from, to mbox.Name) error {
	defer b.lock(from, to)()
	switch {
	case !b.has(from):
		return errNoMailbox
	case b.has(to):
		return errExists
	}
	for _, old := range b.tree(from) {
		rest, _ := cutTree(old, from)
		var acl mbox.ACL
		if err := b.peek(old, func(f *folder) { acl = f.acl }); err != nil {
			return err
		}
		if err := b.unregister(old); err != nil {
			return err
		}
		if err := b.register(to+rest, acl); err != nil {
			return errors.Join(err, b.register(old, acl))
		}
		if err := b.relabel(old, to+rest); err != nil {
			return err
		}
	}
	return nil
}

// relabel renames one folder without telling the map.
func (b *Backend) relabel(from, to mbox.Name) error {
	return b.peek(from, func(f *folder) {
		delete(b.folders, from)
		f.name, b.folders[to] = to, f
	})
}

// subscribe adds or removes a subscription.
func (b *Backend) subscribe(user mbox.UserID, n mbox.Name, on bool) {
	b.mu.Lock()
	defer b.mu.Unlock()
	if !on {
		delete(b.subscribed[user], n)
		return
	}
	if b.subscribed[user] == nil {
		b.subscribed[user] = map[mbox.Name]bool{}
	}
	b.subscribed[user][n] = true
}

func (b *Backend) subscriptions(user mbox.UserID) []mbox.Name {
	b.mu.Lock()
	defer b.mu.Unlock()
	return slices.SortedFunc(maps.Keys(b.subscribed[user]), mbox.OrderDB.Compare)
}

// cutTree reports whether n is root or lies below it, and what follows root.
func cutTree(n, root mbox.Name) (mbox.Name, bool) {
	if len(n) < len(root) || n[:len(root)] != root {
		return "", false
	}
	rest := n[len(root):]
	return rest, rest == "" || rest[0] == '.'
}

func no(code imap.ResponseCode, text string) error {
	return &imap.Error{Type: imap.StatusResponseTypeNo, Code: code, Text: text}
}
