package mailbackup

import (
	"context"
	"io"

	"murder/cluster/admin/names"
	"murder/fsm"
	"murder/internal/cyrussync"
	"murder/internal/mbox"
)

// accountMap is the map as a run reads it.
type accountMap struct{ s *Service }

func (m accountMap) Accounts(yield func(root mbox.Name, at mbox.Server) bool) {
	ns := m.s.admin.Namespace()
	m.s.host.State().AscendAtWithoutACL("", func(e mbox.Entry) bool {
		// A move reserves the names that it switches. Any other reserved name has no mailbox yet.
		exists := e.State == mbox.Active || e.Transfer
		isAccount := exists && fsm.MoveRoot(e.Name) == e.Name && !ns.IsDeleted(e.Name) && !cyrussync.IsTemporary(e.Name)
		return !isAccount || yield(e.Name, e.Location.Server())
	})
}

func (m accountMap) Names(root mbox.Name) (list []mbox.Name) {
	if !root.IsInbox() {
		return []mbox.Name{root}
	}

	v := m.s.host.State()
	mbox.Subtree(v, root, func(e mbox.Entry) bool {
		if e.State == mbox.Active || e.Transfer {
			list = append(list, e.Name)
		}
		return true
	})
	for _, deleted := range names.Deleted(v, m.s.admin.Namespace(), root) {
		list = append(list, deleted.Name)
	}
	return list
}

func (m accountMap) Place(name mbox.Name) (root mbox.Name, at mbox.Server) {
	v := m.s.host.State()
	if v.Restoring(fsm.MoveRoot(name)) { // a part of an account must not become its newest backup
		return fsm.MoveRoot(name), ""
	}
	e, _ := v.Get(name)
	return fsm.MoveRoot(name), e.Location.Server()
}

func (m accountMap) Barrier(ctx context.Context) error {
	_, err := m.s.host.Barrier(ctx)
	return err
}

func (m accountMap) Backup(ctx context.Context, w io.Writer) error { return m.s.cfg.SaveMap(ctx, w) }
