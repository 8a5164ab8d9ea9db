package names

import (
	"cmp"
	"slices"
	"strconv"
	"strings"
	"time"

	"murder/fsm"
	"murder/internal/mbox"
)

// Copy is a mailbox that Cyrus's delayed deletion has kept.
type Copy struct {
	mbox.Entry
	Original mbox.Name
	At       time.Time
}

// deletedTree splits a name into its domain with the "!", the top of the deleted tree in that domain, and the rest.
func deletedTree(ns mbox.Namespace, name mbox.Name) (domain, top, local string) {
	_, rest := name.Split()
	domain = string(name[:len(name)-len(rest)])
	return domain, domain + cmp.Or(ns.Deleted, "DELETED") + ".", string(rest)
}

// AsCopy reads the name of a kept copy. Of the Entry, it fills in only the name.
//
// Cyrus: mboxname_todeleted (imap/mboxname.c) makes DELETED.NAME.TIME, with the time as eight hexadecimal digits and
// the domain in front.
func AsCopy(ns mbox.Namespace, name mbox.Name) (Copy, bool) {
	domain, top, _ := deletedTree(ns, name)
	rest, deleted := strings.CutPrefix(string(name), top)
	original, stamp, _ := strings.CutLast(rest, ".")
	at, err := strconv.ParseUint(stamp, 16, 32)
	if !deleted || original == "" || err != nil || len(stamp) != 8 {
		return Copy{}, false
	}
	return Copy{mbox.Entry{Name: name}, mbox.Name(domain + original), time.Unix(int64(at), 0).UTC()}, true
}

// Deleted returns the kept copies of a mailbox and of those below it, the newest first. For "user" it returns none,
// rather than those of all users.
func Deleted(v *fsm.View, ns mbox.Namespace, name mbox.Name) (copies []Copy) {
	_, top, local := deletedTree(ns, name)
	if local == "" || local == "user" {
		return nil
	}
	mbox.Walk{Prefix: mbox.Name(top + local + "."), Depth: -1}.Over(v, func(e mbox.Entry) bool {
		if c, ok := AsCopy(ns, e.Name); ok && len(c.Original) >= len(name) && e.State == mbox.Active && !e.Missing {
			c.Entry = e
			copies = append(copies, c)
		}
		return true
	})
	slices.SortStableFunc(copies, func(a, b Copy) int { return b.At.Compare(a.At) })
	return copies
}
