package fsm

import (
	"cmp"
	"slices"

	"murder/internal/mbox"
)

// Backend is a record of the backend registry. Zero values leave a setting to the nodes' configuration. Slices read
// from a View must not be changed.
type Backend struct {
	Name mbox.Server // the servername in locations
	// FormerNames are servernames that it had before a RenameBackend. A write for one of them is a write for Name.
	FormerNames []mbox.Server

	Host         string
	Ports        BackendPorts
	TLS          string   // starttls, implicit or none
	Certificates []string // trusted for this backend, in DER
	Weight       uint32
	Drain        bool
	// Pending is set until the frontends have been able to use the backend. It gets no new users until then.
	Pending bool

	ReplicaOf mbox.Server // the backend whose mailboxes it has copies of
	Fence     Fence
	FencedAt  int64       // Unix seconds
	Successor mbox.Server // the replica that took a fenced backend's place

	Zone   string     // its failure domain, from Version6 on
	Sync   SyncMode   // from Version6 on; see View.SyncMode
	Policy PairPolicy // from Version8 on
	Login  BackendLogin
	Index  uint64 // log index of the last change; set by the machine
}

// BackendPorts are the ports of a backend's services.
type BackendPorts struct{ IMAP, LMTP, POP3, Sieve, NNTP, HTTP uint32 }

// Endpoint is where the registry has a server's IMAP service. Another one can be another machine.
type Endpoint struct {
	Host string
	Port uint32
}

func (b Backend) endpoint() Endpoint { return Endpoint{b.Host, b.Ports.IMAP} }

// Endpoint is zero for a server without a registered address.
func (v *View) Endpoint(server mbox.Server) Endpoint {
	b, _ := v.Backend(server)
	return b.endpoint()
}

// BackendLogin is a backend's MUPDATE identity. Verifiers are opaque here, and never contain the password.
type BackendLogin struct {
	Authname string // empty if the backend has no identity in the registry
	Order    string // of its mailbox list, for mbox.ParseOrder
	Verifier string
	// OldVerifier is that of the previous password. It is valid until Grace seconds after FirstUse.
	OldVerifier string
	Grace       int64
	FirstUse    int64 // of the password of Verifier, in Unix seconds; 0 if it has not been used
	Used        bool  // the backend has logged in, with any password
}

// OldValid reports whether the previous password is accepted at a time in Unix seconds.
func (l BackendLogin) OldValid(now int64) bool {
	return l.OldVerifier != "" && (l.FirstUse == 0 || now < l.FirstUse+l.Grace)
}

// PutBackend adds or replaces a record. Backend.Index must be that of the stored record, 0 if there is none
// (RefusedChanged). Its names and its authname must not be another backend's (RefusedDuplicate).
type PutBackend struct{ Backend Backend }

// RemoveBackend deletes a backend's record, if it has one, and the note of its last login. IfIndex is as in PutBackend.
// It is refused while the map has a mailbox or a reservation there (RefusedChanged).
//
// From Version5 on, a backend that has failed over stays fenced, and PutBackend brings it back fenced. Its disks may still have
// the mailboxes of users who have been deleted since, and its push would give them to the next owners of their names.
type RemoveBackend struct {
	Name    mbox.Server
	IfIndex uint64
}

// RenameBackend replaces the record of Old, if it has one, by Backend, and moves everything that names Old to
// Backend.Name in one step. No copy becomes a leftover: it is the same server. OldIndex and Backend.Index are conditions
// as in PutBackend.
type RenameBackend struct {
	Old      mbox.Server
	OldIndex uint64
	Backend  Backend
}

// UseBackendPassword records that a backend has logged in with the password of a verifier.
type UseBackendPassword struct {
	Name     mbox.Server
	Verifier string
	At       int64 // proposer's wall clock, Unix seconds
}

const (
	maxBackends    = 1024
	maxRemoved     = 128      // of these, the fences of removed backends; the oldest is dropped
	maxBackendSize = 64 << 10 // of an encoded record
)

// Backend returns the record of a registered backend.
func (v *View) Backend(name mbox.Server) (Backend, bool) {
	if b, ok := getRow(v.backends, name); b.Fence != fencedAndRemoved {
		return b, ok
	}
	return Backend{}, false
}

// RegisteredBackends walks the backend registry by name.
func (v *View) RegisteredBackends(yield func(Backend) bool) {
	eachRow(v.backends, func(b Backend) bool { return b.Fence == fencedAndRemoved || yield(b) })
}

// BackendByAuthname returns the backend that has a MUPDATE identity.
func (v *View) BackendByAuthname(authname string) (Backend, bool) {
	if name, ok := v.backendNames.Get(backendKey(keyAuthname, authname)); ok {
		return v.Backend(name)
	}
	return Backend{}, false
}

// CurrentName returns the servername that a renamed backend has now, and any other name unchanged.
func (v *View) CurrentName(server mbox.Server) mbox.Server {
	if name, ok := v.backendNames.Get(backendKey(keyFormerName, server)); ok {
		return name
	}
	return server
}

// Prefixes of the keys in backendNames, which is derived from the table.
const (
	keyAuthname   = "a"
	keyFormerName = "f"
)

func backendKey[S ~string](prefix string, name S) string { return prefix + string(name) }

func (b Backend) keys() (keys []string) {
	if b.Login.Authname != "" {
		keys = append(keys, backendKey(keyAuthname, b.Login.Authname))
	}
	for _, name := range b.FormerNames {
		keys = append(keys, backendKey(keyFormerName, name))
	}
	return keys
}

func (m *Machine) setBackend(b Backend) {
	m.dropBackend(b.Name)
	m.backends.set(b.Name, b)
	for _, key := range b.keys() {
		m.backendNames.Set(key, b.Name)
	}
}

func (m *Machine) dropBackend(name mbox.Server) {
	old, _ := m.backends.delete(name)
	for _, key := range old.keys() {
		m.backendNames.Delete(key)
	}
}

// checkBackend says why b cannot replace the records of b.Name and of old, which may be the same.
func (m *Machine) checkBackend(b Backend, old mbox.Server) Result {
	stored, known := m.backends.get(b.Name)
	_, renamed := m.backends.get(old)
	switch {
	case b.Name == "":
		return Result{Refusal: RefusedUnknown, Detail: "backend without a name"}
	case stored.Index != b.Index:
		return Result{Refusal: RefusedChanged, Detail: string(b.Name)}
	case !known && !renamed && m.backends.len() >= maxBackends:
		return Result{Refusal: RefusedFull, Detail: "too many backends"}
	case len(appendBackend(nil, b)) > maxBackendSize:
		return Result{Refusal: RefusedFull, Detail: "the record of " + string(b.Name) + " is too large"}
	}
	for _, key := range append(b.keys(), backendKey(keyFormerName, b.Name)) {
		if owner, taken := m.backendNames.Get(key); taken && owner != b.Name && owner != old {
			return Result{Refusal: RefusedDuplicate, Detail: key[1:] + " belongs to " + string(owner)}
		}
	}
	for _, name := range b.FormerNames {
		_, registered := m.backends.get(name)
		_, holds := m.mail.find(name)
		if name == b.Name || name != old && (registered || holds) {
			return Result{Refusal: RefusedDuplicate, Detail: string(name) + " is in use"}
		}
	}
	return Result{}
}

func (m *Machine) putBackend(b Backend) Result {
	b = m.gateBackend(b)
	r := m.checkBackend(b, b.Name)
	if r.Refusal == NotRefused && m.unfencesTooLate(b) {
		return Result{Refusal: RefusedDuplicate, Detail: "users of " + string(b.Name) + " have switched to its replica"}
	}
	if r.Refusal == NotRefused {
		if old, _ := m.backends.get(b.Name); old.Fence == fencedAndRemoved {
			b.Fence, b.FencedAt, b.Successor, b.ReplicaOf = Fenced, old.FencedAt, m.currentName(old.Successor), ""
		}
		b.Index = m.index
		m.renameGrants(b.Name)
		m.readdressReplica(b)
		m.setBackend(b)
		m.disinherit(b.Name)
		m.alignProtections()
	}
	return r
}

func (m *Machine) removeBackend(c RemoveBackend) Result {
	b, _ := m.backends.get(c.Name)
	if b.Index != c.IfIndex {
		return Result{Refusal: RefusedChanged, Detail: string(c.Name)}
	}
	if _, holds := m.mail.find(c.Name); holds {
		return Result{Refusal: RefusedChanged, Detail: string(c.Name) + " holds mailboxes"}
	}
	failedOver := serving(c.Name, m.backends.rows.Get) != c.Name
	m.revokeAgents(c.Name)
	m.dropBackend(c.Name)
	m.disinherit(c.Name)
	m.settings.delete(SettingBackend + string(c.Name))
	if failedOver && m.clusterVersion >= Version5 {
		m.keepFence(b)
	}
	m.alignProtections()
	return Result{}
}

// keepFence stores the fence of a removed backend. The row has Index 0, like the record of a backend that is not registered.
func (m *Machine) keepFence(b Backend) {
	kept := rowsWhere(&m.backends.rows, func(b *Backend) bool { return b.Fence == fencedAndRemoved })
	if len(kept) >= maxRemoved {
		m.dropBackend(slices.MinFunc(kept, func(a, b Backend) int { return cmp.Compare(a.FencedAt, b.FencedAt) }).Name)
	}
	m.setBackend(Backend{Name: b.Name, Fence: fencedAndRemoved, FencedAt: b.FencedAt, Successor: b.Successor})
}

func (m *Machine) useBackendPassword(c UseBackendPassword) Result {
	b, _ := m.backends.get(c.Name)
	l := b.Login
	switch {
	case c.Verifier == "" || c.Verifier != l.Verifier && c.Verifier != l.OldVerifier:
		return Result{Refusal: RefusedUnknown, Detail: string(c.Name)}
	case c.Verifier == l.Verifier && l.FirstUse == 0:
		if l.FirstUse = max(c.At, 1); l.Grace == 0 {
			l.OldVerifier = ""
		}
	}
	if l.Used = true; l != b.Login {
		b.Login, b.Index = l, m.index
		m.setBackend(b)
	}
	return Result{}
}

// withCurrentNames makes a write of a renamed backend that still uses a former name one for its current name.
func (m *Machine) withCurrentNames(w MailboxWrite) MailboxWrite {
	if m.backendNames.Len() == 0 {
		return w
	}
	server := w.Location.Server()
	if name, ok := m.backendNames.Get(backendKey(keyFormerName, server)); ok {
		w.Location = relocated(w.Location, server, name)
	}
	for i, server := range w.By.Servers {
		if name, ok := m.backendNames.Get(backendKey(keyFormerName, server)); ok {
			w.By.Servers = slices.Clone(w.By.Servers) // shared with the next command of the session
			w.By.Servers[i] = name
		}
	}
	return w
}
