package fsm

import (
	"slices"
	"strings"

	"murder/internal/mbox"
)

// From Version7 on, an agent can write no more than the MUPDATE identities of its backends can. Package
// cluster/backends/grants decides which backends those are.

// AllBackends, among an agent's backends, lifts the limit.
const AllBackends mbox.Server = "*"

// attributeBackend and a servername form the key of the attribute that lets an agent write for that server.
const attributeBackend = "backend/"

// GrantBackend returns the command that lets an agent write for a server.
func GrantBackend(agent string, server mbox.Server) SetNodeAttribute {
	return SetNodeAttribute{ID: agent, Key: attributeBackend + string(server), Value: "1"}
}

// RevokeBackend returns the command that undoes GrantBackend.
func RevokeBackend(agent string, server mbox.Server) SetNodeAttribute {
	return SetNodeAttribute{ID: agent, Key: attributeBackend + string(server)}
}

// Backends returns the servers that an agent was granted, sorted.
func (n Node) Backends() (list []mbox.Server) {
	for key := range n.Attributes {
		if server, ok := strings.CutPrefix(key, attributeBackend); ok {
			list = append(list, mbox.Server(server))
		}
	}
	slices.Sort(list)
	return list
}

// WithBackends returns the record with further backends.
func (n Node) WithBackends(servers []mbox.Server) Node {
	for _, server := range servers {
		n = n.withAttribute(attributeBackend+string(server), "1")
	}
	return n
}

// Limited reports whether the node writes only for its Backends.
func (n Node) Limited() bool {
	return n.Role == RoleAgent && n.Attributes[attributeBackend+string(AllBackends)] == ""
}

// WritesFor reports whether a node may change a server's records.
func (v *View) WritesFor(node string, server mbox.Server) bool {
	n, ok := v.nodes.Get(node)
	return ok && (!n.Limited() || agentScope{n, v.CurrentName}.has(server))
}

// MayPassOn reports whether a node's write may go to a Cyrus master. That master lets the last writer win, so what
// would be a conflict here is refused too.
func (v *View) MayPassOn(node string, w mbox.Write) bool {
	n, ok := v.nodes.Get(node)
	if !ok || !n.Limited() || v.clusterVersion < Version7 {
		return ok
	}

	scope := agentScope{n, v.CurrentName}
	cur, _ := v.Get(w.Name)
	completesTransfer := w.Kind == mbox.Activate && cur.Transfer
	overwrites := scope.foreign(cur) && w.Kind != mbox.Reserve && w.Kind != mbox.EndSession && !completesTransfer
	return scope.permits(w, cur) && !overwrites
}

// agentScope is what a limited agent may write.
type agentScope struct {
	agent   *Node
	current func(mbox.Server) mbox.Server // the name that a renamed backend has now
}

func (s agentScope) has(server mbox.Server) bool {
	server = s.current(server)
	for key := range s.agent.Attributes {
		if own, ok := strings.CutPrefix(key, attributeBackend); ok && s.current(mbox.Server(own)) == server {
			return true
		}
	}
	return false
}

// hasAll is false for an empty list, because a session without servers may write for any.
func (s agentScope) hasAll(servers []mbox.Server) bool {
	return len(servers) > 0 && !slices.ContainsFunc(servers, func(server mbox.Server) bool { return !s.has(server) })
}

func (s agentScope) foreign(cur mbox.Entry) bool {
	return cur.State != mbox.Absent && !s.has(cur.Location.Server())
}

// permits reports whether a write speaks only for the agent's backends. The usual rules then decide about conflicts.
func (s agentScope) permits(w mbox.Write, cur mbox.Entry) bool {
	// With another node's session ID, it could end that session's reservations and transfers.
	ownSession := mbox.SessionNode(strings.TrimPrefix(w.By.ID, mbox.PushSession)) == s.agent.ID
	if !ownSession && w.By.ID != mbox.RepairSession+s.agent.ID {
		return false
	}

	switch w.Kind {
	case mbox.EndSession:
		return true
	case mbox.Reserve, mbox.Activate, mbox.Deactivate:
		return s.has(w.Location.Server()) && w.Name.Validate() == nil && w.Location.Validate() == nil
	case mbox.Delete:
		// A replica deletes its copies of its backend's mailboxes, and must get the usual response.
		if s.hasAll(w.By.Servers) {
			return true
		}
	}
	return !s.foreign(cur)
}

// confine returns a limited agent's command as it is to be applied, or false if it is not permitted.
func (m *Machine) confine(agent *Node, c Command) (Command, bool) {
	scope := agentScope{agent, m.currentName}
	switch c := c.(type) {
	case MailboxWrite:
		return m.confineWrite(scope, c)
	case MarkMailbox:
		_, permitted := m.confineWrite(scope, MailboxWrite(c))
		return c, permitted
	case UseBackendPassword:
		return c, scope.has(c.Name)
	case SetSetting:
		server, isLogin := strings.CutPrefix(c.Key, SettingBackend)
		return c, isLogin && scope.has(mbox.Server(server))
	}
	return c, true
}

func (m *Machine) confineWrite(scope agentScope, w MailboxWrite) (MailboxWrite, bool) {
	var cur mbox.Entry
	if it, ok := m.mail.get(w.Name); ok {
		cur = it.entry()
	}

	if scope.foreign(cur) {
		w.By.Flags &^= mbox.Permissive | mbox.Takeover

		// A replica's DELETE of its copy must get OK, also if its identity names other servers or none. After NO,
		// Cyrus keeps the copy and reports an error (mboxlist.c, mboxlist_deletemailbox).
		if w.Kind == mbox.Delete && !scope.hasAll(w.By.Servers) {
			w.By.Servers = scope.agent.Backends()
		}

		// The target of a transfer takes the record over. Only a move says which server that is: after an XFER by
		// hand, Cyrus's DEACTIVATE names just the source (imapd.c, xfer_deactivate).
		move, open := m.jobIndexes.move(w.Name, m.currentName)
		takesOver := w.Kind == mbox.Activate && cur.Transfer && !m.isStandby(w.Location.Server())
		if takesOver && open && move.Held && !scope.has(m.moveTarget(w.Name)) {
			return w, false
		}
	}
	return w, scope.permits(w.Write, cur)
}

// isStandby reports whether guardCopies keeps a server from taking over another's records.
func (m *Machine) isStandby(server mbox.Server) bool {
	b, registered := m.backends.rows.Get(m.currentName(server))
	return registered && b.Standby()
}

// revokeAgents ends the grants for a backend that is being removed, so that they do not apply to the next of its name.
func (m *Machine) revokeAgents(server mbox.Server) {
	if m.clusterVersion < Version7 {
		return
	}

	for _, agent := range rowsWhere(&m.nodes.rows, func(n *Node) bool { return n.Role == RoleAgent }) {
		for _, granted := range agent.Backends() {
			if m.currentName(granted) == server {
				m.setNodeAttribute(RevokeBackend(agent.ID, granted))
			}
		}
	}
}

// renameGrants moves grants to a backend's current name, before its record drops a former one. Otherwise its agent
// would lose it, and write for the next backend of that name.
func (m *Machine) renameGrants(server mbox.Server) {
	if m.clusterVersion < Version7 {
		return
	}

	for _, agent := range rowsWhere(&m.nodes.rows, func(n *Node) bool { return n.Role == RoleAgent }) {
		for _, granted := range agent.Backends() {
			if granted != server && m.currentName(granted) == server {
				m.setNodeAttribute(RevokeBackend(agent.ID, granted))
				m.setNodeAttribute(GrantBackend(agent.ID, server))
			}
		}
	}
}
