// Package cyrussync copies and moves mailboxes between two Cyrus backends, with the replication commands of their IMAP ports.
//
// Every operation works on a root: an inbox stands for its user with all folders, any other name for that one shared mailbox.
// A user is moved by Prepare, Copy until little is left, CheckSpace, then Snapshot, Xfer and Finish while clients are kept
// away. XFER compares checksums under its lock and sends what is missing, so a fault in Copy costs time, never mail. A shared
// mailbox is moved by Prepare, Copy, MoveShared and RemoveOriginal.
//
// Each call derives what is left to do from the two backends, so it can be repeated after a crash.
// Memory grows with the number of a user's folders, but not with the size of a folder or a message.
// The package knows nothing of the map. Its caller decides who holds a mailbox, in Site.Guard.
//
// Every deletion of mail on a backend passes through Delete.
package cyrussync

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"maps"
	"slices"
	"time"

	"murder/internal/cyrusadmin"
	"murder/internal/imapclient"
	"murder/internal/mbox"
)

var (
	// ErrNotAtSource means that the source lacks the root: it has moved, is being moved, or was deleted.
	ErrNotAtSource = errors.New("the source does not have the mailbox")
	// ErrForeignCopy means that the target has mailboxes of that name that this move has not created.
	ErrForeignCopy = errors.New("the target has a copy that no move has made")
	// ErrCopyChanged means that something other than this move has written to the copy.
	ErrCopyChanged = errors.New("the copy at the target has been written to")
	// ErrRefused means that the target responds but does not accept the copy.
	ErrRefused = errors.New("the target refuses the copy")
	// ErrSharedFiles means that a folder has the unique ID of another mailbox on its backend, which the move would destroy.
	ErrSharedFiles = errors.New("have the same unique ID; see docs/runbooks/recovery.md#duplicate-unique-ids")
	// ErrNotMoved means that XFER reported success and left the user at the source.
	ErrNotMoved = errors.New("XFER reported success, but nothing has moved")
)

// Dialer opens administrator connections. cyrusadmin.Dialer is one.
type Dialer interface {
	Dial(ctx context.Context, server mbox.Server) (*cyrusadmin.Client, error)
}

// Pair is a connection to each of two backends. It runs one operation at a time. After an error, open a new one.
type Pair struct {
	Source, Target *cyrusadmin.Client
	Site

	// Partition is where new folders go at the target. Empty means the one named like the root's at the source, as for XFER.
	Partition string
	// Throttle is called before message data is sent, with at most 64 KiB. It may sleep. Nil means no limit.
	Throttle func(ctx context.Context, bytes int) error
	// Pace is called after each part of a copy (package bulk), and waits for the target's replica. It may be nil.
	Pace func(context.Context) error
	// Progress is called with what has been sent since its last call. It may be nil.
	Progress func(messages int, bytes int64)
	// TempDir takes large messages, and the message lists of large folders. Empty means the system's directory.
	TempDir string

	staged    map[stagedFile]bool
	previous  func() error // see finishPrevious
	root      mbox.Name
	sourceHad map[string]mbox.Name         // the root's folders that the source has ever listed, by unique ID
	named     map[mbox.Name]bool           // all names that they have had, and so all that were written at the target
	unshared  map[string]cyrusadmin.Folder // those that have passed CheckUnshared, by unique ID
	partial   map[string]bool              // those whose copy has stopped between two batches, by unique ID
	sent      Traffic
	part      pacing

	noBacklog bool // Copy leaves no message to XFER

	mirrors bool // the target is a returned server, where the UIDGap would hide a new delivery
}

// Traffic counts message files that were sent.
type Traffic struct {
	Messages int
	Bytes    int64
}

// Open connects to both backends. It fails with ErrSameServer if they have one address.
func Open(ctx context.Context, d Dialer, source, target mbox.Server) (*Pair, error) {
	from, err := d.Dial(ctx, source)
	if err != nil {
		return nil, fmt.Errorf("connecting to %s: %w", source, err)
	}
	to, err := d.Dial(ctx, target)
	if err != nil {
		from.Close()
		return nil, fmt.Errorf("connecting to %s: %w", target, err)
	}
	p := &Pair{Source: from, Target: to, Site: Site{Dialer: d, Probe: new(Probe)}, staged: map[stagedFile]bool{}}
	if address(from) == address(to) {
		p.Close()
		return nil, sameServer(from, to)
	}
	return p, nil
}

// Continue makes the Pair know the folders that an earlier one has seen at the same source. That one may be nil.
func (p *Pair) Continue(earlier *Pair) {
	if earlier != nil {
		p.root, p.sourceHad, p.named, p.partial = earlier.root, earlier.sourceHad, earlier.named, earlier.partial
	}
}

// Close logs out at both backends.
func (p *Pair) Close() {
	p.Source.Close()
	p.Target.Close()
}

func server(c *cyrusadmin.Client) mbox.Server { return c.Conn().Server }

// at names the backend in an error.
func at(c *cyrusadmin.Client, err error) error {
	if err == nil {
		return nil
	}
	return fmt.Errorf("%s: %w", server(c), err)
}

// written explains the failure of a write at the target. Cyrus logs the cause but does not send it.
func (p *Pair) written(err error) error {
	if duplicate, ok := errors.AsType[*cyrusadmin.DuplicateIDError](err); ok {
		return &DuplicateError{Name: duplicate.Name, Other: duplicate.Other, text: duplicate.Error()}
	}
	if refusal, ok := errors.AsType[*imapclient.StatusError](err); ok {
		return fmt.Errorf("%w (%.200q): check that %s has the partition, has disk space and can write there; its log has the cause",
			ErrRefused, refusal.Text, server(p.Target))
	}
	return at(p.Target, err)
}

// folders returns the root's folders at the source or the target.
func (p *Pair) folders(ctx context.Context, c *cyrusadmin.Client, root mbox.Name) ([]cyrusadmin.Folder, error) {
	var known []mbox.Name
	if p.root == root {
		known = slices.Collect(maps.Keys(p.named))
	}
	return p.Index.folders(ctx, c, root, time.Time{}, known)
}

// sourceFolders returns the root's folders, root first, or ErrNotAtSource.
func (p *Pair) sourceFolders(ctx context.Context, root mbox.Name) ([]cyrusadmin.Folder, error) {
	folders, err := p.folders(ctx, p.Source, root)
	return folders, at(p.Source, cmp.Or(err, p.record(root, folders)))
}

// record notes the folders that the source has. It fails with ErrNotAtSource unless the root is among them.
func (p *Pair) record(root mbox.Name, folders []cyrusadmin.Folder) error {
	if len(folders) == 0 || folders[0].Name != root {
		return fmt.Errorf("%s: %w", root, ErrNotAtSource)
	}
	if p.root != root {
		p.root, p.sourceHad, p.named = root, map[string]mbox.Name{}, map[mbox.Name]bool{}
	}
	for _, f := range folders {
		p.sourceHad[f.UniqueID], p.named[f.Name] = f.Name, true
	}
	return nil
}

// owner returns the user whom a root stands for. It is false for a shared mailbox.
func owner(root mbox.Name) (mbox.UserID, bool) {
	user, _ := mbox.Namespace{}.Owner(root)
	return user, root.IsInbox()
}

func byUniqueID(folders []cyrusadmin.Folder) map[string]cyrusadmin.Folder {
	index := make(map[string]cyrusadmin.Folder, len(folders))
	for _, f := range folders {
		index[f.UniqueID] = f
	}
	return index
}

func byName(folders []cyrusadmin.Folder) map[mbox.Name]cyrusadmin.Folder {
	index := make(map[mbox.Name]cyrusadmin.Folder, len(folders))
	for _, f := range folders {
		index[f.Name] = f
	}
	return index
}

// DuplicateError is the ErrRefused of a target whose mailbox Other has the unique ID of Name.
type DuplicateError struct {
	Name, Other mbox.Name
	text        string
}

func (e *DuplicateError) Error() string { return ErrRefused.Error() + ": " + e.text }
func (e *DuplicateError) Unwrap() error { return ErrRefused }
