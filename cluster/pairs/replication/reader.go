package replication

import (
	"context"
	"iter"

	"murder/cluster/pairs/diff"
	"murder/fsm"
	"murder/internal/cyrusadmin"
	"murder/internal/mbox"
)

// reader reads mailboxes, and keeps its connection to each server until an error.
type reader struct {
	dial    func(context.Context, mbox.Server) (*cyrusadmin.Client, error)
	clients map[mbox.Server]*cyrusadmin.Client
}

func (m *Monitor) newReader() reader {
	return reader{m.admin.Dial, map[mbox.Server]*cyrusadmin.Client{}}
}

func (r reader) close() {
	for _, client := range r.clients {
		client.Close()
	}
}

func (r reader) positions(ctx context.Context, server mbox.Server, names []mbox.Name) (diff.Positions, error) {
	ctx, cancel := context.WithTimeout(ctx, roundLimit)
	defer cancel()
	client := r.clients[server]
	if client == nil {
		var err error
		if client, err = r.dial(ctx, server); err != nil {
			return nil, err
		}
		r.clients[server] = client
	}

	found, err := diff.Read(ctx, client, names)
	if err != nil {
		client.Close()
		delete(r.clients, server)
	}
	return found, err
}

// sweep returns a backend's mailboxes from a cursor on, and where the sweep continues: "" at the end.
func sweep(v *fsm.View, backend mbox.Server, cursor mbox.Name) (names []mbox.Name, next mbox.Name) {
	v.AscendAtFrom(string(backend), cursor, func(e mbox.Entry) bool {
		if len(names) == perRound {
			next = e.Name
		} else if diff.Covers(v, backend, e) {
			names = append(names, e.Name)
		}
		return next == ""
	})
	return names, next
}

// sweepAll yields the steps of a whole sweep, at least one, each from the latest map.
func (m *Monitor) sweepAll(backend mbox.Server) iter.Seq[[]mbox.Name] {
	return func(yield func([]mbox.Name) bool) {
		names, next := sweep(m.host.State(), backend, "")
		for yield(names) && next != "" {
			names, next = sweep(m.host.State(), backend, next)
		}
	}
}
