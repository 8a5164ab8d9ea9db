package fsm

import "murder/internal/mbox"

// From Version7 on, each backend with synchronous replication has a Protection, unless it is a replica. The machine keeps
// these records in step with the registry, so that none outlasts its pair or its mode.

const kindChangeProtection kind = 100

func (ChangeProtection) kind() kind { return kindChangeProtection }

// Protection returns a backend's record. A replica, which serves users during a failover, has none, but its pair's Strict.
func (v *View) Protection(server mbox.Server) (Protection, bool) {
	if p, ok := getRow(v.protections, server); ok {
		return p, true
	}
	pair, _ := getRow(v.protections, v.Active(server))
	return Protection{Backend: server, Strict: pair.Strict}, false
}

// Protections walks the records by backend.
func (v *View) Protections(yield func(Protection) bool) { eachRow(v.protections, yield) }

func (m *Machine) changeProtection(c ChangeProtection) Result {
	old, known := m.protections.get(c.Backend)
	next := old.After(c, m.index)
	if !known || next == old || c.Step == ProtectionSeal || c.Step == ProtectionUnseal {
		return Result{Refusal: RefusedChanged, Detail: clip(string(c.Backend), maxAuditField)}
	}
	m.protections.set(c.Backend, next)
	return Result{}
}

// alignProtections follows each change of the registry.
func (m *Machine) alignProtections() {
	if m.clusterVersion < Version7 {
		return
	}

	replicas := map[mbox.Server]mbox.Server{}
	for _, b := range rowsWhere(&m.backends.rows, func(b *Backend) bool { return b.ReplicaOf != "" && b.Fence == Unfenced }) {
		replicas[b.ReplicaOf] = b.Name
	}
	old := rowsWhere(&m.protections.rows, func(*Protection) bool { return true })
	byReplica := map[mbox.Server]Protection{}
	for _, p := range old {
		if p.Seal >= byReplica[p.Replica].Seal {
			byReplica[p.Replica] = p
		}
	}

	needsRecord := func(b *Backend) bool { return b.Sync != SyncOff && b.ReplicaOf == "" }
	for _, b := range rowsWhere(&m.backends.rows, needsRecord) {
		m.alignProtection(b, replicas[b.Name], byReplica[b.Name])
	}
	for _, p := range old {
		if b, _ := m.backends.get(p.Backend); !needsRecord(&b) {
			m.protections.delete(p.Backend)
		}
	}
}

func (m *Machine) alignProtection(b Backend, replica mbox.Server, predecessor Protection) {
	p, known := m.protections.get(b.Name)
	if !known {
		p = newProtection(b.Name, replica, predecessor, m.index)
	}

	if b.Fence != Unfenced {
		p = p.After(ChangeProtection{Step: ProtectionSeal, Seal: max(b.FencedAt, 1)}, m.index)
	} else {
		p = p.After(ChangeProtection{Step: ProtectionUnseal, Seal: p.Seal}, m.index)
	}

	switch {
	case p.Replica == replica:
	case p.Seal != 0: // the failover has ended, and its successor inherits nothing a second time
		p.Replica = ""
	default:
		p = p.withReplica(replica, m.index)
	}
	m.protections.set(b.Name, p)
}

// readdressReplica precedes a change of a server's record.
func (m *Machine) readdressReplica(b Backend) {
	old, _ := m.backends.get(b.Name)
	if p, known := m.protections.get(old.ReplicaOf); known && old.endpoint() != b.endpoint() {
		m.protections.set(p.Backend, p.restarted("its replica has another address", m.index))
	}
}

// restartProtections follows the recovery from a lost quorum, which may have dropped a committed ProtectionDoubt.
func (m *Machine) restartProtections() {
	for _, p := range rowsWhere(&m.protections.rows, func(*Protection) bool { return true }) {
		m.protections.set(p.Backend, p.restarted("the cluster was recovered from a lost quorum", m.index))
	}
}

// ServiceFrontend is the key in Node.Services of a coordinator that is a frontend too.
const ServiceFrontend = "frontend"

// loseNotes follows the removal or replacement of a node. Only a frontend itself knows whether it has accepted mail while it
// was cut off.
func (m *Machine) loseNotes(n Node) {
	if n.Role != RoleFrontend && (n.Role != RoleCoordinator || n.Services[ServiceFrontend] == "") {
		return
	}
	for _, p := range rowsWhere(&m.protections.rows, (*Protection).MayHaveNotes) {
		m.protections.set(p.Backend, p.restarted("frontend "+n.ID+" was removed or replaced, and may have accepted mail while it was cut off", m.index))
	}
}

func appendProtection(dst []byte, p Protection) []byte {
	dst = appendInt(appendString(appendUint(append(appendString(dst, p.Backend), byte(p.Status)), p.Round), p.Leader), p.Seal)
	dst = appendInt(appendString(appendInt(dst, p.Since), p.Cause), p.Entered)
	return appendUint(appendBool(appendString(appendString(dst, p.Replica), p.Witness), p.Strict), p.Announced)
}

func readProtection(r *reader) Protection {
	return Protection{Backend: mbox.Server(r.string()), Status: ProtectionStatus(r.byte()), Round: r.uint(), Leader: r.string(),
		Seal: r.int(), Since: r.int(), Cause: r.string(), Entered: r.int(),
		Replica: mbox.Server(r.string()), Witness: r.string(), Strict: r.bool(), Announced: r.uint()}
}

func appendChangeProtection(dst []byte, c ChangeProtection) []byte {
	dst = appendString(appendInt(append(appendString(dst, c.Backend), byte(c.Step)), c.At), c.Cause)
	dst = appendString(appendInt(appendString(appendUint(dst, c.Round), c.Leader), c.Seal), c.Replica)
	return appendUint(appendBool(appendString(dst, c.Witness), c.Strict), c.Announced)
}

func readChangeProtection(r *reader) ChangeProtection {
	return ChangeProtection{Backend: mbox.Server(r.string()), Step: ProtectionStep(r.byte()), At: r.int(), Cause: r.string(),
		Round: r.uint(), Leader: r.string(), Seal: r.int(), Replica: mbox.Server(r.string()),
		Witness: r.string(), Strict: r.bool(), Announced: r.uint()}
}
