package pairjob

import (
	"context"
	"slices"

	"murder/cluster/backends"
	"murder/cluster/consensus/commit"
	"murder/cluster/service"
	"murder/fsm"
	"murder/internal/cyrusadmin"
	"murder/internal/mbox"
)

// A log entry is closed at the next user after switchBytes of names, and within a user after four times that.
const switchBytes = 32 << 10

// List returns the mailboxes that a server has, in mbox.OrderDB, and how it spells their names.
func List(ctx context.Context, h *service.Host, login backends.Admin, server mbox.Server) (names []mbox.Name, naming cyrusadmin.Naming, err error) {
	c, err := login.Dial(ctx, server)
	if err != nil {
		return nil, naming, err
	}
	defer c.Close()
	if naming, err = c.Naming(ctx); err != nil {
		return nil, naming, err
	}
	listed, err := c.List(ctx, naming)
	if err != nil {
		return nil, naming, err
	}

	v := h.State()
	known := func(name mbox.Name) bool { _, ok := v.Get(name); return ok || v.DeletedAt(name) > 0 }
	for ext, presence := range listed {
		if presence != cyrusadmin.Present {
			continue
		}
		// With "@" in it, the name is in a virtual domain, unless the map knows only the other reading.
		readings := naming.Internal(ext)
		i := slices.IndexFunc(readings, known)
		if i < 0 {
			i = slices.IndexFunc(readings, func(name mbox.Name) bool { return known(fsm.MoveRoot(name)) })
		}
		names = append(names, readings[max(i, 0)])
	}
	slices.SortFunc(names, mbox.OrderDB.Compare)
	return names, naming, nil
}

// RecordsAt returns the mailboxes that the map has on a backend, including those in transfer, in mbox.OrderDB.
func RecordsAt(v *fsm.View, server mbox.Server) []mbox.Entry {
	return entriesAt(v, server, func(e mbox.Entry) bool { return e.State == mbox.Active || e.Transfer })
}

// ReservationsAt returns the names for which a backend has begun to create a mailbox.
func ReservationsAt(v *fsm.View, server mbox.Server) []mbox.Entry {
	return entriesAt(v, server, func(e mbox.Entry) bool { return e.State == mbox.Reserved && !e.Transfer })
}

func entriesAt(v *fsm.View, server mbox.Server, wanted func(mbox.Entry) bool) (list []mbox.Entry) {
	if n, _ := v.Count(server); n == 0 {
		return nil
	}
	v.AscendAt(string(server), func(e mbox.Entry) bool {
		if e.Location.Server() == server && wanted(e) {
			list = append(list, e)
		}
		return true
	})
	return list
}

// Session is the author of these jobs' writes to the map. It may write for servers.
func Session(h *service.Host, servers ...mbox.Server) mbox.Session {
	return mbox.Session{ID: mbox.RepairSession + h.ID, Identity: "failover", Peer: h.ID, Servers: servers}
}

// Write applies conditional writes. One that is refused has been overtaken, and is no error.
func Write(ctx context.Context, h *service.Host, kind mbox.Kind, records []mbox.Entry) error {
	by := Session(h)
	for batch := range slices.Chunk(records, commit.MaxUnit) {
		writes := make([]mbox.Write, len(batch))
		for i, e := range batch {
			writes[i] = mbox.Write{Kind: kind, Name: e.Name, IfIndex: e.Index, By: by}
		}
		if _, err := h.Write(ctx, writes); err != nil {
			return err
		}
	}
	return nil
}

// Repoint changes the location of records, which are grouped by user. A user's folders change together.
func Repoint(ctx context.Context, h *service.Host, from, to mbox.Server, records []mbox.Entry) error {
	for len(records) > 0 {
		c, size := fsm.FailOver{From: from, To: to}, 0
		for i, e := range records {
			if size > 4*switchBytes || size > switchBytes && fsm.MoveRoot(e.Name) != fsm.MoveRoot(records[i-1].Name) {
				break
			}
			c.Names, size = append(c.Names, e.Name), size+len(e.Name)
		}
		if err := h.Propose(ctx, c); err != nil {
			return err
		}
		records = records[len(c.Names):]
	}
	return nil
}
