package backends

import (
	"context"
	"slices"
	"time"

	"murder/cluster/admin"
	"murder/cluster/peer/outcome"
	"murder/fsm"
	"murder/internal/mbox"
)

// disconnectFenced ends this frontend's connections to fenced and withdrawn backends. Their settings refuse new ones.
func (r *Registry) disconnectFenced(ctx context.Context) {
	for tick := time.Tick(time.Second); ; {
		select {
		case <-ctx.Done():
			return
		case <-tick:
		}
		if set := r.openSet(); set != nil {
			v := r.host.State()
			for _, name := range set.Used() {
				if v.Fenced(name) || r.unknown(v, name) {
					set.Disconnect(name)
				}
			}
		}
	}
}

// unfenced is Names without the backends that frontends must not connect to.
func (r *Registry) unfenced(from Source) []mbox.Server {
	return slices.DeleteFunc(r.approved(from), r.host.State().Fenced)
}

// checkUnpaired refuses to rename a backend that a replica or a fence refers to.
func checkUnpaired(v *fsm.View, names ...mbox.Server) error {
	for _, name := range names {
		if _, registered := v.Backend(name); !registered && v.Fenced(name) {
			return outcome.Refuse("%s was removed after a failover, and is still fenced: add it, then %s", name, liftFence(name))
		}
	}
	for b := range v.RegisteredBackends {
		if b.Standby() && slices.ContainsFunc(names, func(s mbox.Server) bool { return s != "" && (s == b.Name || s == v.Pair(b.Name).Partner) }) {
			return outcome.Refuse("%s is a replica or is fenced, and depends on the present names: see murderctl backend replica list, and end that first", b.Name)
		}
	}
	return nil
}

// liftFence is the advice for a server that is used again after a failover, with its old data or with empty disks.
func liftFence(name mbox.Server) string {
	return "run murderctl backend return " + admin.ShellWord(name) + " --discard, and start Cyrus while that waits"
}
