package cluster

import (
	"strings"

	"murder/cluster/identity"
	"murder/cluster/membership"
	"murder/cluster/outcome"
	"murder/fsm"
)

// mayPropose keeps learners to what they need: writes of mail, and their own registration.
func mayPropose(peer identity.Member, c fsm.Command) error {
	switch c := c.(type) {
	case fsm.MailboxWrite, fsm.MarkMailbox, fsm.Empty:
		return nil
	case fsm.RegisterProposer:
		if c.NodeID == peer.Node {
			return nil
		}
	case fsm.RegisterNode:
		if c.Node.ID == peer.Node && membership.RoleOf(c.Node.Role) == peer.Role {
			return nil
		}
	case fsm.SetNodeState:
		if c.ID == peer.Node || peer.Role == identity.Coordinator {
			return nil
		}
	case fsm.SetSetting:
		if peer.Role == identity.Coordinator || strings.HasPrefix(c.Key, fsm.SettingBackend) ||
			c.Key == fsm.SettingIncomplete && c.Value != "" { // a backup may be restored through any node
			return nil
		}
	case fsm.RecordAudit: // a coordinator also restores the log of a lost cluster
		if c.Record.Node == peer.Node || peer.Role == identity.Coordinator {
			return nil
		}
	case fsm.LockUser, fsm.UnlockUser:
		if peer.Role != identity.Agent {
			return nil
		}
	case fsm.UseBackendPassword: // any node may serve MUPDATE
		return nil
	case fsm.PutBackend, fsm.RemoveBackend, fsm.RenameBackend, fsm.FailOver, fsm.SwitchOver, fsm.UpdateReuses,
		fsm.CreateJob, fsm.AddJobItems, fsm.ControlJob, fsm.UpdateJobItem,
		fsm.Resolve, fsm.PutToken, fsm.RevokeToken, fsm.RemoveNode, fsm.SetNodeAttribute, fsm.SetClusterVersion:
		if peer.Role == identity.Coordinator {
			return nil
		}
	}
	return outcome.Refuse("node %s has the role %s and is not permitted to do this: run the command on a coordinator", peer.Node, peer.Role)
}
