package replication

import (
	"context"
	"slices"

	"murder/internal/cyrusadmin"
	"murder/internal/mbox"
)

// readBatch is how many mailboxes one command reads.
const readBatch = 500

// Position is the state of one server's copy of a mailbox. It is zero if the server has no copy.
type Position struct {
	QuotaRoot mbox.Name

	identity           string // see cyrusadmin.Folder.Identity
	uniqueID           string
	acl                mbox.ACL
	validity, lastUID  uint32
	modSeq             uint64
	crc, annotationCRC uint32
}

// ReadPositions returns the positions of those named mailboxes that a server has. Without names it tests the connection.
func ReadPositions(ctx context.Context, c *cyrusadmin.Client, names []mbox.Name) (map[mbox.Name]Position, error) {
	if len(names) == 0 {
		_, err := c.States(ctx, nil)
		return nil, err
	}

	found := make(map[mbox.Name]Position, len(names))
	for batch := range slices.Chunk(names, readBatch) {
		folders, err := c.States(ctx, batch)
		if err != nil {
			return nil, err
		}
		for _, f := range folders {
			found[f.Name] = positionOf(f)
		}
	}
	return found, nil
}

func positionOf(f cyrusadmin.Folder) Position {
	return Position{QuotaRoot: f.QuotaRoot, identity: f.Identity(), uniqueID: f.UniqueID, acl: f.ACL,
		validity: f.UIDValidity, lastUID: f.LastUID, modSeq: f.ModSeq, crc: f.CRC, annotationCRC: f.AnnotationCRC}
}

// Equal reports whether two copies have the same messages, flags and ACL. Quota roots are replicated separately.
func (p Position) Equal(other Position) bool {
	return p.identity == other.identity && p.acl == other.acl && p.messages().SameMessages(other.messages())
}

func (p Position) messages() cyrusadmin.Folder {
	return cyrusadmin.Folder{UIDValidity: p.validity, LastUID: p.lastUID, ModSeq: p.modSeq, CRC: p.crc, AnnotationCRC: p.annotationCRC}
}

// HasChangesBeyond reports whether p has any change, even of a flag, that another copy with the same unique ID lacks.
func (p Position) HasChangesBeyond(other Position) bool {
	return p.uniqueID == other.uniqueID && (p.lastUID > other.lastUID || p.modSeq > other.modSeq)
}

// hasMailBeyond reports whether replacing p with other would lose a mailbox or messages. p can be a later mailbox of the same name.
func (p Position) hasMailBeyond(other Position) bool {
	switch {
	case p.identity == other.identity:
		return p.lastUID > other.lastUID
	case other.identity == "":
		return true
	}
	return p.lastUID > 0 && other.precedes(p)
}

// reached reports whether p has every change of other. It is false for another mailbox of the same name.
func (p Position) reached(other Position) bool {
	return p.identity == other.identity && p.lastUID >= other.lastUID && p.modSeq >= other.modSeq
}

// precedes reports whether p is an earlier mailbox of the same name, with mail. If it was deleted and created again while
// replication was stopped, Cyrus 3.6 can fail on it permanently (sync_support.c, do_folders, finds no tombstone).
func (p Position) precedes(other Position) bool {
	return p.lastUID > 0 && other.identity != "" && p.identity != other.identity && p.validity < other.validity
}
