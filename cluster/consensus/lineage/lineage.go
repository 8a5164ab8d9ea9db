// Package lineage works out from the map's history which mailbox a name stands for, because MUPDATE carries no unique
// IDs. It does no I/O.
//
// The history is limited for the site and for each name, so the absence of an event may prove nothing. The answer
// then is Unknown.
package lineage

import (
	"iter"
	"slices"
	"time"

	"murder/fsm"
	"murder/internal/mbox"
)

// Answer is what the history says to a question.
type Answer uint8

const (
	Unknown Answer = iota // the events that would show it may have been dropped
	No
	Yes
)

// Possibly is how a guard reads an answer: Unknown counts as Yes.
func (a Answer) Possibly() bool { return a != No }

// Moment is a point in the history.
type Moment struct {
	Index uint64 // of the log
	Time  time.Time
}

// After reports whether m is later by either measure. A record's index moves with each change, and clocks differ.
func (m Moment) After(other Moment) bool { return m.Index > other.Index || m.Time.After(other.Time) }

func momentOf(e fsm.Event) Moment { return Moment{e.Index, time.Unix(e.At, 0)} }

func allEvents(v *fsm.View) iter.Seq[fsm.Event] {
	return func(yield func(fsm.Event) bool) { v.Events(0, yield) }
}

func eventsOf(v *fsm.View, name mbox.Name) []fsm.Event {
	return slices.Collect(func(yield func(fsm.Event) bool) { v.History(name, yield) })
}

// horizon returns the moment from which on a name's history is complete, if earlier events may have been dropped.
func horizon(v *fsm.View, name mbox.Name) (from Moment, truncated bool) {
	if events := eventsOf(v, name); len(events) >= fsm.TruncatedNameEvents {
		return momentOf(events[0]), true
	}

	for oldest := range allEvents(v) {
		return momentOf(oldest), oldest.N > 1 && v.EventCount() >= fsm.TruncatedEvents
	}
	return Moment{}, false
}

// ifComplete returns an answer that rests on the absence of an event, or Unknown if that may have been dropped.
func ifComplete(v *fsm.View, name mbox.Name, a Answer) Answer {
	if _, truncated := horizon(v, name); truncated {
		return Unknown
	}
	return a
}

// IsDeletion reports whether a backend has deleted a mailbox. With a shared login its DELETE names no server.
func IsDeletion(e fsm.Event) bool {
	return e.Kind == fsm.EventDeleted || e.Kind == fsm.EventUnbound && e.Location == ""
}

// IndexBefore returns the log index of the last event before a time, or 0 if the history begins later.
func IndexBefore(v *fsm.View, t time.Time) (index uint64) {
	for e := range allEvents(v) {
		if e.At >= t.Unix() {
			break
		}
		index = e.Index
	}
	return index
}

// FenceIndex returns the log index of the last event before a backend was fenced, or 0 if the history begins later.
func FenceIndex(v *fsm.View, b fsm.Backend) (index uint64) {
	for e := range allEvents(v) {
		if e.At > b.FencedAt {
			break
		}

		// Times are in seconds. Only an unfenced backend reserves and activates.
		own := e.Location.Server() == b.Name && (e.Kind == fsm.EventReserved || e.Kind == fsm.EventActivated)
		if e.At < b.FencedAt || own {
			index = e.Index
		}
	}
	return index
}
