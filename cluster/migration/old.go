package migration

import (
	"context"
	"time"

	"murder/internal/mbox"
)

// Old is the MUPDATE master that a site had before. Names and rows are the map's own; who satisfies it knows neither
// this package nor the cluster, so Receiver is an alias.
type Old interface {
	// Stream follows the master's map until ctx ends or the stream breaks: a whole dump, then each change.
	Stream(ctx context.Context, to Receiver) error
	// Noop returns when all that the master had answered before the call has been handed to the Receiver. It fails at
	// once while there is no stream.
	Noop(ctx context.Context) error
	// Pass sends a backend's write as it is. The verdict is the master's. mbox.ErrUnavailable: nothing was sent;
	// mbox.ErrUnknownOutcome: it may have been done. DELETE and DEACTIVATE are looked up first: the master dies of
	// unknown names.
	Pass(ctx context.Context, w mbox.Write) (mbox.Verdict, error)
	// Bring makes the master's record of a name equal to ours; an absent one is deleted.
	Bring(ctx context.Context, name mbox.Name, e mbox.Entry, there bool) error
	// Find and List ask the master on a connection of their own. List makes its writers wait.
	Find(ctx context.Context, name mbox.Name) (mbox.Entry, bool, error)
	List(ctx context.Context, yield func(mbox.Entry) error) error
	// About says where the master is, what it calls itself (Cyrus IMAP 3.6.1), and by which mechanism we signed on.
	// What is not known yet is empty.
	About() (address, software, mechanism string)
}

// Receiver gets the rows of a stream, in the master's order.
type Receiver = interface {
	Row(e mbox.Entry, deleted bool) error
	Complete() error // the dump is over
}

// Config is what a coordinator knows of the master.
type Config struct {
	Master string // its address, as configured
	Old    Old
	// Admits reports whether the configuration lets anybody write for a backend; nil admits all.
	Admits func(mbox.Server) bool
	// Hosts returns the addresses of backends whose names do not lead to them. It is optional.
	Hosts func() map[mbox.Server]string
	// Frontends are the Cyrus frontends that follow the master, by name or address; may be none.
	Frontends []string
	Patience  time.Duration // how long the answer to a write waits for the master at most; default one second
	Quiet     time.Duration // how long no backend may have written to the master itself before we decide; default ten seconds
}
