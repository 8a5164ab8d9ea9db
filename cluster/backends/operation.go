package backends

import (
	"context"
	"errors"
	"fmt"

	"murder/cluster/admin/names"
	"murder/cluster/peer/identity"
	"murder/cluster/peer/outcome"
	"murder/cluster/service"
	"murder/fsm"
	"murder/internal/cyrusadmin"
	"murder/internal/cyrussync"
	"murder/internal/mbox"
)

// Operation is a kind of work that relocates mailboxes.
type Operation struct {
	Name    string // a plural for messages, such as "moves"
	Version uint32 // the cluster version that it needs, if that is above fsm.VersionServing
}

// Latest returns a state with everything that is committed. It fails unless this node is a coordinator.
func (a Admin) Latest(ctx context.Context) (*fsm.View, error) {
	h := a.r.host
	switch {
	case !h.Member():
		return nil, service.ErrNotMember
	case h.Role != identity.Coordinator:
		return nil, outcome.Refuse("node %s has the role %s: run the command on a coordinator", h.ID, h.Role)
	}

	if _, err := h.Barrier(ctx); err != nil {
		return nil, err
	}
	return h.State(), nil
}

// Begin returns the latest state, or why this node cannot start an operation now.
func (a Admin) Begin(ctx context.Context, op Operation) (*fsm.View, error) {
	v, err := a.Latest(ctx)
	switch {
	case err != nil:
		return nil, err
	case v.ClusterVersion() < op.Version:
		return nil, outcome.Refuse("%s need cluster version %d: upgrade all nodes, then run murderctl cluster finalize", op.Name, op.Version)
	case a.r.migrating(v):
		return nil, outcome.Refuse("%s are unavailable while the old MUPDATE master is authoritative: finish the migration first", op.Name)
	}
	return v, nil
}

// Find is Begin for an operation on one backend. It also resolves the name that the operator has typed.
func (a Admin) Find(ctx context.Context, op Operation, typed string) (*fsm.View, mbox.Server, error) {
	v, err := a.Begin(ctx, op)
	if err != nil {
		return nil, "", err
	}

	name, known := names.Same(a.Named(), typed)
	_, registered := v.Backend(name)
	switch {
	case !known:
		return nil, "", outcome.Refuse("%.80q is not a registered backend: see murderctl backend list, and murderctl backend add", typed)
	case !registered && v.Fenced(name): // a configuration file still names it
		return nil, "", outcome.Refuse("%s was removed after a failover, and is still fenced: first run murderctl backend add %[1]s", name)
	}
	return v, name, nil
}

// ReadOnlyAdvice is the next step for a replica with readonly: yes, which hides whether it also has replicaonly.
const ReadOnlyAdvice = "remove readonly and replicaonly from its imapd.conf, restart Cyrus there, and repeat the command"

// CheckWritable tests that users could change their mailboxes on a replica, by creating and deleting the mailbox probe. Operations
// that can run concurrently need different names. The connection is unusable afterwards.
func CheckWritable(ctx context.Context, c *cyrusadmin.Client, probe mbox.Name) error {
	readOnly, err := c.ReadOnly(ctx)
	if err != nil {
		return err
	}
	if readOnly {
		return errors.New("it accepts no changes from users: " + ReadOnlyAdvice)
	}

	defer c.EndProcess() // it chooses a partition, which reseeds its unique IDs
	if err := cyrussync.DeleteProbe(ctx, c, probe); err != nil {
		return fmt.Errorf("deleting the test mailbox %s: %w", probe, err)
	}
	// Only a write shows replicaonly: it fails an assertion. Cyrus 3.12: mboxname.c, mboxname_assert_canadd.
	if err := c.LocalCreate(ctx, probe); err != nil {
		return fmt.Errorf("it accepts no changes from users (%w): check that its disks are writable and not full, "+
			"or remove replicaonly from its imapd.conf and restart Cyrus there", err)
	}
	return cyrussync.DeleteProbe(ctx, c, probe)
}
