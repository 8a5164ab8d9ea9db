package recovery

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"
	"sync"

	"murder/cluster/admin"
	"murder/cluster/admin/names"
	"murder/cluster/pairs/pairjob"
	"murder/cluster/peer/identity"
	"murder/cluster/service"
	"murder/fsm"
	"murder/internal/cyrussync"
	"murder/internal/cyrustool"
	"murder/internal/mbox"
)

var callKept = service.Method[uint32, []Kept]{Name: "failover-kept", Access: service.Coordinators} // a coordinator to the job's worker

// This file says what to do about each user whose data a return leaves on the old backend.

const (
	maxKept = 100

	// seeRunbook ends a reason for the readers who get no steps: those of the log and of Recovery.FirstLeft.
	seeRunbook = "; see docs/runbooks/failover.md#if-data-stays-on-the-old-server"
)

// Kept is a user or shared mailbox with data that a return has left on the old backend.
type Kept struct {
	Name   string       `json:"name"`
	Reason string       `json:"reason"`
	Steps  []admin.Step `json:"steps,omitempty"` // none if the reason says what to do
}

// folderRefusal is a refusal that one folder has caused.
type folderRefusal struct {
	refusal
	fault  folderFault
	folder mbox.Name
}

func (e folderRefusal) Unwrap() error { return e.refusal }

type folderFault int

const (
	faultUnreadable folderFault = iota
	faultSharedFiles
	faultUnknownOwner
	faultCorrupt
	faultNowhere
)

// stepsFor prints neither --force nor --yes, so that no murderctl command loses mail when it is pasted.
func (r *recovery) stepsFor(v *fsm.View, root mbox.Name, why error) []admin.Step {
	if e, ok := errors.AsType[folderRefusal](why); ok {
		return r.stepsForFolder(root, e)
	}
	if e, ok := errors.AsType[*cyrussync.SetAsideError](why); ok {
		return r.stepsForSetAside(v, e)
	}

	_, blocks := errors.AsType[inTheWay](why)
	switch {
	case errors.Is(why, errLost):
		return []admin.Step{{Action: "If you cannot restore it, copy it back as it was at the failover",
			Command: r.ReturnCommand() + " --restore-missing"}}
	case errors.Is(why, errLostName):
		return []admin.Step{{Action: "If the name still belongs to the same person, first restore their mail from this copy's files"},
			r.deleteCopy(root)}
	case blocks, errors.Is(why, errUnmapped), errors.Is(why, errReused), errors.Is(why, errRebuilt):
		return []admin.Step{r.deleteCopy(root)}
	}
	return nil
}

func (r *recovery) stepsForFolder(root mbox.Name, e folderRefusal) []admin.Step {
	// Cyrus: reconstruct.c, main, reads names in the administrator's namespace.
	reconstruct := admin.Step{Host: string(r.Backend),
		Command: cyrustool.Command("reconstruct", "--", admin.ShellWord(r.naming.External(e.folder)))}

	switch {
	case e.fault == faultUnreadable:
		reconstruct.Action = "Only if its partition is mounted, and its files are lost or corrupt, rebuild its index"
		return []admin.Step{reconstruct}
	case e.fault == faultSharedFiles:
		reconstruct.Action = "If you have deleted the other copy already, rebuild this one's index"
		return []admin.Step{{Action: "Save both owners' mail first: deleting one copy deletes the files of both"},
			reconstruct, r.deleteCopy(root)}
	case e.fault == faultNowhere:
		return []admin.Step{{Action: "If no backup has them, give them up", Command: admin.Suggest("backend forget", r.Backend)}}
	case e.fault == faultUnknownOwner && r.namespace.IsDeleted(e.folder):
		return []admin.Step{r.deleteCopy(deletedTree(root, e.folder))}
	}
	return []admin.Step{r.deleteCopy(root)}
}

func (r *recovery) stepsForSetAside(v *fsm.View, e *cyrussync.SetAsideError) []admin.Step {
	if e.Refusal != nil {
		steps := []admin.Step{
			{Action: fmt.Sprintf("Set \"conversations: no\" in imapd.conf on %s, restart Cyrus there, and repeat the return", e.Server),
				Command: r.ReturnCommand()},
			{Action: "Set the option back, and restart Cyrus again"}}
		if owner, ok := r.namespace.Owner(e.Name); ok {
			steps = append(steps, admin.Step{Action: "Rebuild the user's conversations", Host: string(e.Server),
				Command: cyrustool.Command("ctl_conversationsdb", "-R", "--", admin.ShellWord(owner))})
		}
		return steps
	}

	var flags []string
	if e.Name.IsInbox() {
		flags = []string{"--all"}
	}
	return []admin.Step{
		{Action: "Check that the set-aside copy belongs to the same owner. Pause the MTA's deliveries, which would bounce"},
		{Action: "Remove the empty mailbox from the map", Command: admin.Suggest("mailbox remove-record", e.Name)},
		{Action: "Add the set-aside copy to the map", Command: admin.Suggest("backend reconcile", e.Server)},
		{Action: "Restore it; the plan must date it to 2038",
			Command: admin.Suggest("mailbox undelete", names.Argument(v, r.namespace, e.Name), flags...)},
		{Action: "Resume deliveries"}}
}

func (r *recovery) deleteCopy(name mbox.Name) admin.Step {
	return admin.Step{Action: "Delete the copy. If it has mail that exists nowhere else, this only names the folders to save first",
		Command: admin.Suggest("mailbox delete-copy", name, "--at", admin.ShellWord(r.Backend))}
}

// deletedTree returns the name above all deleted folders of a user, given one of them. A shared mailbox stands alone.
func deletedTree(root, deleted mbox.Name) mbox.Name {
	if !root.IsInbox() {
		return deleted
	}

	_, inbox := root.Split()
	_, local := deleted.Split()
	prefix, _, _ := strings.Cut(string(local), ".")
	return root[:len(root)-len(inbox)] + mbox.Name(prefix) + "." + inbox
}

// keptLists has what each backend's latest return on this node has kept. A checkpoint is too small for that.
type keptLists struct {
	mu    sync.Mutex
	lists map[mbox.Server]keptList
}

type keptList struct {
	job  uint32
	kept []Kept
}

// add stores the user at a position of Recovery.Left. Later ones go: they are from an attempt or a pass that is being repeated.
func (k *keptLists) add(backend mbox.Server, job uint32, position int, kept Kept) {
	k.mu.Lock()
	defer k.mu.Unlock()
	if k.lists == nil {
		k.lists = map[mbox.Server]keptList{}
	}

	var list []Kept
	if last := k.lists[backend]; last.job == job {
		list = last.kept[:min(position, len(last.kept))]
	}
	if len(list) < maxKept {
		k.lists[backend] = keptList{job, append(list, kept)}
	}
}

func (k *keptLists) serve(_ context.Context, _ identity.Member, job uint32) ([]Kept, error) {
	k.mu.Lock()
	defer k.mu.Unlock()
	for _, list := range k.lists {
		if list.job == job {
			return slices.Clone(list.kept), nil
		}
	}
	return nil, nil
}

// LastKept returns what a backend's last return has left there. A worker that has restarted, or runs an earlier release, has no list.
func LastKept(ctx context.Context, h *service.Host, v *fsm.View, backend mbox.Server) (kept []Kept) {
	job := pairjob.Latest(v)[backend]
	if job == nil || !job.Finished || job.Recovery == nil || job.Recovery.Left == 0 {
		return nil
	}

	ctx, cancel := context.WithTimeout(ctx, 3*service.CallTimeout)
	defer cancel()
	kept, err := callKept.Call(ctx, h, h.Node(job.Worker), job.ID)
	if err != nil {
		h.Log.Info("cannot list what the last return has kept", "backend", backend, "worker", job.Worker, "err", err)
	}
	return kept[:min(len(kept), job.Recovery.Left)]
}
