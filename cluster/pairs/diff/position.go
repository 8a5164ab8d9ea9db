package diff

import (
	"context"

	"murder/internal/cyrusadmin"
	"murder/internal/mbox"
)

// Position is the state of one server's copy of a mailbox. It is zero if the server has no copy, or cannot open it.
type Position struct {
	Identity          string // see cyrusadmin.Folder.Identity
	UniqueID          string
	QuotaRoot         mbox.Name
	Validity, LastUID uint32
	ModSeq            uint64

	acl                mbox.ACL
	crc, annotationCRC uint32
}

// Positions are some mailboxes on one server.
type Positions map[mbox.Name]Position

// Read returns the positions of those named mailboxes that a server has. Without names it tests the connection.
func Read(ctx context.Context, c *cyrusadmin.Client, names []mbox.Name) (Positions, error) {
	folders, err := c.States(ctx, names)
	if err != nil {
		return nil, err
	}

	found := make(Positions, len(folders))
	for _, f := range folders {
		found[f.Name] = Position{Identity: f.Identity(), UniqueID: f.UniqueID, QuotaRoot: f.QuotaRoot, acl: f.ACL,
			Validity: f.UIDValidity, LastUID: f.LastUID, ModSeq: f.ModSeq, crc: f.CRC, annotationCRC: f.AnnotationCRC}
	}
	return found, nil
}

func (p Position) messages() cyrusadmin.Folder {
	return cyrusadmin.Folder{UIDValidity: p.Validity, LastUID: p.LastUID, ModSeq: p.ModSeq, CRC: p.crc, AnnotationCRC: p.annotationCRC}
}

// Reached reports whether p has every change of other. It is false for another mailbox of the same name.
func (p Position) Reached(other Position) bool {
	return p.Identity == other.Identity && p.LastUID >= other.LastUID && p.ModSeq >= other.ModSeq
}

// HasChangesBeyond reports whether p has any change, even of a flag, that another copy with the same unique ID lacks.
func (p Position) HasChangesBeyond(other Position) bool {
	return p.UniqueID == other.UniqueID && (p.LastUID > other.LastUID || p.ModSeq > other.ModSeq)
}

// HasMailBeyond reports whether replacing p with other would lose a mailbox or messages. p can be a later mailbox of the same name.
func (p Position) HasMailBeyond(other Position) bool {
	switch {
	case p.Identity == other.Identity:
		return p.LastUID > other.LastUID
	case other.Identity == "":
		return true
	}
	return p.LastUID > 0 && other.Precedes(p)
}

// Precedes reports whether p is an earlier mailbox of the same name, with mail. If it was deleted and created again while
// replication was stopped, Cyrus 3.6 can fail on it permanently (sync_support.c, do_folders, finds no tombstone).
func (p Position) Precedes(other Position) bool {
	return p.LastUID > 0 && other.Identity != "" && p.Identity != other.Identity && p.Validity < other.Validity
}
