package brake

import "murder/internal/mbox"

// Optional methods of a view. *fsm.View has them all.
type (
	counter interface {
		Count(mbox.Server) (records, missing int)
	}
	missingWalker interface {
		AscendMissing(yield func(mbox.Entry) bool)
	}
	deletedTree interface {
		InDeletedTree(mbox.Name) bool
	}
)

// FullView has all of those methods. The daemon asserts that its map does.
type FullView interface {
	counter
	missingWalker
	deletedTree
}

func count(v mbox.View, server mbox.Server) (records, missing int) {
	if c, ok := v.(counter); ok {
		return c.Count(server)
	}
	v.Ascend("", func(e mbox.Entry) bool {
		if e.Location.Server() == server {
			records++
			if e.Missing {
				missing++
			}
		}
		return true
	})
	return records, missing
}

// Missing returns the missing mailboxes of each backend, in mbox.OrderDB.
func Missing(v mbox.View) map[mbox.Server][]mbox.Entry {
	all := map[mbox.Server][]mbox.Entry{}
	add := func(e mbox.Entry) bool {
		if e.Missing {
			all[e.Location.Server()] = append(all[e.Location.Server()], e)
		}
		return true
	}
	if w, ok := v.(missingWalker); ok {
		w.AscendMissing(add)
	} else {
		v.Ascend("", add)
	}
	return all
}
