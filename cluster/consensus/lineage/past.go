package lineage

import (
	"slices"
	"time"

	"murder/fsm"
	"murder/internal/mbox"
)

// Past follows the names of one moment, such as those in a backup.
type Past struct {
	View *fsm.View
	Time time.Time

	history *History // read on demand, because it covers the whole site
}

// Follow returns the present name of the mailbox that had a name then, or "" if it is gone. Without events, it is the same name.
func (p *Past) Follow(name mbox.Name) mbox.Name {
	mayLeave := func(e fsm.Event) bool {
		return e.At >= p.Time.Unix() && (e.Location == "" || e.Kind == fsm.EventReserved)
	}
	if !slices.ContainsFunc(eventsOf(p.View, name), mayLeave) {
		return name
	}

	if p.history == nil {
		p.history = new(Read(p.View, IndexBefore(p.View, p.Time)))
	}
	left := p.history.Former[name]
	if i := slices.IndexFunc(left, func(l *Life) bool { return l.CreatedAt <= p.Time.Unix() }); i >= 0 {
		return left[i].Name
	}
	return name
}
