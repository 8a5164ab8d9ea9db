package fsm

import (
	"strconv"
	"strings"

	"murder/internal/mbox"
)

// Sender is the node that forwarded a command, as its certificate names it. From Version7 on the leader stamps it on
// the envelope, and the machine checks it when the command is applied: the node may have been removed in between.
// The leader's own commands have none.
type Sender struct {
	Node      string
	Admission uint64
}

// Limits of what a learner stores. They keep every row far below maxRow, so that snapshots stay readable.
const (
	maxNodeSize    = 32 << 10
	maxSessionSize = 8 << 10
)

// MaySend reports whether a node's role allows it to forward a command, whatever the state is.
func MaySend(node string, role Role, c Command) bool {
	coordinator := role == RoleCoordinator
	switch c := c.(type) {
	case Empty, UseBackendPassword: // any node may serve MUPDATE
		return true
	case MailboxWrite:
		return coordinator || withinLimits(c.Write)
	case MarkMailbox:
		return coordinator || withinLimits(c.Write)
	case RegisterProposer:
		return c.NodeID == node
	case RegisterNode:
		return c.Node.ID == node && c.Node.Role == role && len(appendNode(nil, c.Node)) <= maxNodeSize
	case SetNodeState:
		return coordinator || c.ID == node
	case SetSetting:
		return coordinator || isLoginNote(c) || isRestoreNote(c)
	case RecordAudit: // a coordinator also restores the log of a lost cluster
		return coordinator || c.Record.Node == node
	case ChangeProtection:
		return coordinator || role == RoleFrontend && c.Step == ProtectionDoubt
	case LockUser, UnlockUser, PutCredentials:
		return role != RoleAgent
	case NewTerm, Tick, Checkpoint, UseToken: // only the leader
		return false
	}
	return coordinator
}

func withinLimits(w mbox.Write) bool {
	return len(w.Name) <= mbox.MaxNameLen && len(w.Location) <= mbox.MaxLocationLen && len(w.ACL) <= mbox.MaxACLLen &&
		len(w.By.ID)+len(w.By.Identity)+len(w.By.Peer) <= maxSessionSize
}

func isLoginNote(c SetSetting) bool {
	at, _ := strconv.ParseInt(c.Value, 10, 64)
	return strings.HasPrefix(c.Key, SettingBackend) && (c.Value == "" || c.Value == strconv.FormatInt(at, 10))
}

func isRestoreNote(c SetSetting) bool {
	return c.Key == SettingIncomplete && (c.Value == IncompleteRestoring || c.Value == IncompleteRestored)
}

func notPermitted(detail string) Result {
	return Result{Verdict: mbox.Verdict{Outcome: mbox.NotPermitted}, Refusal: RefusedSender, Detail: detail}
}

// member returns the sender's record, unless the sender has been removed or replaced.
func (m *Machine) member(s Sender) (*Node, bool) {
	n, ok := m.nodes.rows.Get(s.Node)
	return n, ok && s.Admission >= n.Admission()
}

// doFor applies a command within the rights of its sender, which is nil for the leader.
func (m *Machine) doFor(sender *Node, c Command) Result {
	if sender == nil {
		return m.do(c)
	}
	if !MaySend(sender.ID, sender.Role, c) {
		return notPermitted("run the command on a coordinator")
	}

	if sender.Limited() {
		var permitted bool
		if c, permitted = m.confine(sender, c); !permitted {
			return notPermitted("an agent writes only for its own backend: run the command on a coordinator")
		}
	}

	switch c := c.(type) {
	case RegisterNode:
		// The other attributes say what the node is and may do, so only the leader changes them.
		next := c.Node
		next.Attributes = sender.Attributes
		return m.registerNode(next.InZone(c.Node.Zone()).WithAddressing(c.Node.Addressing()))
	case LockUser:
		if sender.Role != RoleCoordinator {
			return m.lockUser(c.Lock, maxUserLocks)
		}
	}
	return m.do(c)
}
