package backendcheck

import (
	"cmp"
	"hash/maphash"
	"iter"
	"slices"
	"strings"

	"murder/internal/mbox"
)

// sampleSize is how many mailboxes of a partition must fail to open, if it has that many.
const sampleSize = 12

// Sample has some of a backend's mailboxes, by partition.
type Sample map[string][]mbox.Name

// NewSample chooses at random, so that the loss of one directory does not look like that of the partition. It prefers
// inboxes, so that no user can fill it with folders. Missing mailboxes count only if all are missing.
func NewSample(ns mbox.Namespace, server mbox.Server, mailboxes iter.Seq[mbox.Entry]) Sample {
	seed := maphash.MakeSeed()
	rank := func(name mbox.Name) uint64 {
		random := maphash.String(seed, string(name)) >> 1
		if name.IsInbox() {
			return random
		}
		return random | 1<<63
	}
	byRank := func(name mbox.Name, r uint64) int { return cmp.Compare(rank(name), r) }

	present, missing := Sample{}, Sample{}
	for e := range mailboxes {
		at, partition := e.Location.Split()
		if at != server || e.State != mbox.Active {
			continue
		}
		sample := present
		if e.Missing {
			sample = missing
		}
		names := sample[partition]
		i, _ := slices.BinarySearchFunc(names, rank(e.Name), byRank)
		if i < sampleSize && ns.IsMail(e.Name) && !ns.IsDeleted(e.Name) && !strings.ContainsAny(string(e.Name), "*%") {
			names = slices.Insert(names, i, e.Name)
			sample[partition] = names[:min(len(names), sampleSize)]
		}
	}

	sample := present
	if len(present) == 0 {
		sample = missing
	}

	// RENAME stores a location without a partition (Cyrus: mboxlist.c, mboxlist_renamemailbox). Such mailboxes are no partition.
	if len(sample) > 1 {
		delete(sample, "")
	}
	return sample
}
