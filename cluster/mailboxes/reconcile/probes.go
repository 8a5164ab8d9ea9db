package reconcile

import (
	"context"
	"strings"

	"murder/cluster/consensus/commit"
	"murder/internal/cyrussync"
	"murder/internal/mbox"
)

const checkInboxes = "user." + cyrussync.CheckPrefix

// dropProbeRecords removes the test mailboxes that a push has added to the map. They are deleted without telling the map, and
// rounds skip them, so their records would stay, and keep their backend from being emptied or copied.
func (l *leader) dropProbeRecords() error {
	by := mbox.Session{ID: mbox.RepairSession + l.host.ID, Identity: "reconcile", Peer: l.host.ID}
	var writes []mbox.Write
	for _, prefix := range []string{cyrussync.ProbePrefix, checkInboxes} {
		l.host.State().Ascend(mbox.Name(prefix), func(e mbox.Entry) bool {
			if !strings.HasPrefix(string(e.Name), prefix) || len(writes) == commit.MaxUnit {
				return false
			}
			writes = append(writes, mbox.Write{Kind: mbox.Remove, Name: e.Name, IfIndex: e.Index, By: by})
			return true
		})
	}
	if len(writes) == 0 || l.unable() != nil {
		return nil
	}

	ctx, cancel := context.WithTimeout(l.ctx, writeLimit)
	defer cancel()
	_, err := l.host.Write(ctx, writes)
	return err
}
