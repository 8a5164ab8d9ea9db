package tlsconf

import (
	"cmp"
	"errors"
	"fmt"
	"log/slog"
	"maps"
	"slices"
	"sync"
)

// Use is a table of the configuration that names certificate files.
type Use struct {
	Table string // tls, backends.default, users.ldap.NAME
	Paths
	// Idle means that the files must load, but that no connection depends on their dates.
	Idle bool
}

// ServerTable is the Use of the listeners.
const ServerTable = "tls"

// Entry is a certificate chain that a node presents or depends on.
type Entry struct {
	Use  string // the key that names a file, or what a peer is for
	Name string // the file or the peer
	Expiry
	Peer  bool  // it was seen in a handshake with a server
	Spare bool  // one of several CAs in a file, and not known to be in use
	Err   error // the files cannot be loaded; such an entry has no Expiry
}

// Inventory keeps a node's certificate files loaded, and lists them together with the certificates of its peers. The zero
// value is ready, and is safe for concurrent use.
type Inventory struct {
	mu     sync.Mutex // not held while files are read
	uses   []Use
	files  map[Paths]*Files
	trusts map[string]*Trust // by Use.Table
}

// Check reports which of the files cannot be loaded.
func Check(uses []Use) error { return new(Inventory).Follow(uses) }

// Follow replaces the uses, and loads their files. Those that fail are retried by Refresh.
func (inv *Inventory) Follow(uses []Use) error {
	var errs []error
	for _, u := range uses {
		if _, err := inv.at(u.Paths).refresh(); err != nil {
			errs = append(errs, fmt.Errorf("%s: %w", u.Table, err))
		}
	}
	inv.mu.Lock()
	defer inv.mu.Unlock()
	inv.uses = uses
	maps.DeleteFunc(inv.files, func(p Paths, _ *Files) bool {
		return !slices.ContainsFunc(uses, func(u Use) bool { return u.Paths == p })
	})
	for _, u := range uses {
		if t, f := inv.trusts[u.Table], inv.files[u.Paths]; t != nil && f.content.Load() != nil {
			t.files.Store(f)
		}
	}
	return errors.Join(errs...)
}

func (inv *Inventory) at(paths Paths) *Files {
	inv.mu.Lock()
	defer inv.mu.Unlock()
	if inv.files == nil {
		inv.files, inv.trusts = make(map[Paths]*Files), make(map[string]*Trust)
	}
	if inv.files[paths] == nil {
		inv.files[paths] = &Files{paths: paths}
	}
	return inv.files[paths]
}

// Open returns files that are kept up to date while a use names them. It fails only if they have never been loaded.
func (inv *Inventory) Open(paths Paths) (f *Files, err error) {
	f = inv.at(paths)
	return f, f.ensureLoaded()
}

func (inv *Inventory) snapshot() ([]Use, map[Paths]*Files, map[string]*Trust) {
	inv.mu.Lock()
	defer inv.mu.Unlock()
	return inv.uses, maps.Clone(inv.files), maps.Clone(inv.trusts)
}

// Refresh reads all files again, and logs each change once.
func (inv *Inventory) Refresh(log *slog.Logger) {
	uses, files, _ := inv.snapshot()
	for _, u := range uses {
		f := files[u.Paths]
		if f == nil {
			continue
		}
		delete(files, u.Paths) // several uses may share it
		switch changed, err := f.refresh(); {
		case changed && err != nil:
			log.Error("certificate reload failed; keeping the old one", "file", cmp.Or(u.Cert, u.CA), "err", err)
		case changed:
			log.Info("certificate reloaded", "file", cmp.Or(u.Cert, u.CA), "expires", f.Expiry().At)
		}
	}
}

// List returns the files and then the peers. It reads no file.
func (inv *Inventory) List() (list []Entry) {
	uses, files, trusts := inv.snapshot()
	for _, u := range uses {
		list = append(list, u.entries(files[u.Paths])...)
	}
	for _, table := range slices.Sorted(maps.Keys(trusts)) {
		seen := trusts[table].servers.recent()
		for _, host := range slices.Sorted(maps.Keys(seen)) {
			list = append(list, Entry{Use: table, Name: host, Expiry: seen[host], Peer: true})
		}
	}
	return list
}

func (u Use) entries(f *Files) (list []Entry) {
	if err := f.err(); err != nil {
		list = append(list, Entry{Use: u.Table, Name: cmp.Or(u.Cert, u.CA), Err: err})
	}
	c := f.content.Load()
	if c == nil || u.Idle {
		return list
	}
	if u.Cert != "" {
		list = append(list, Entry{Use: u.Table + ".cert_file", Name: u.Cert, Expiry: c.expiry})
	}
	if len(c.cas) == 0 {
		return list
	}
	// A bundle works until its last CA expires. Only handshakes show which of the others are needed.
	bundle := Entry{Use: u.Table + ".ca_file", Name: u.CA, Expiry: c.cas[len(c.cas)-1]}
	if u.Table == ServerTable {
		bundle.Use = u.Table + ".client_ca_file"
	}
	for _, used := range c.clients.recent() {
		bundle.Expiry = earlier(bundle.Expiry, used)
	}
	list = append(list, bundle)
	for _, ca := range c.cas {
		if ca != bundle.Expiry && ca.Soon() && !ca.Expired() {
			list = append(list, Entry{Use: bundle.Use, Name: u.CA, Expiry: ca, Spare: true})
		}
	}
	return list
}
