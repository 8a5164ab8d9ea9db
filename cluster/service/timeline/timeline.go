// Package timeline dates log indexes. Records carry only the index of their last change, and the history soon forgets
// the time, so the leader stores one mark (index, time) an hour in a replicated setting.
package timeline

import (
	"context"
	"fmt"
	"slices"
	"strconv"
	"strings"
	"time"

	"murder/cluster/consensus/lead"
	"murder/cluster/service"
	"murder/fsm"
)

const (
	setting    = "timeline"
	checkEvery = time.Minute
	markEvery  = time.Hour - checkEvery
	// maxBytes is below the limit of a setting. It holds about a year of marks; then the older ones are thinned out.
	maxBytes = 60 << 10
)

// A mark says that the log had reached an index at a time.
type mark struct {
	index  uint64
	minute int64 // since the epoch
}

func (m mark) time() time.Time { return time.Unix(m.minute*60, 0).UTC() }

// Register adds the leader task that stores the marks.
func Register(h *service.Host) {
	h.Register(service.Service{Name: "timeline", Lead: func(ctx context.Context, _ *lead.Term) {
		tick := time.NewTicker(checkEvery)
		defer tick.Stop()
		for {
			select {
			case <-tick.C:
			case <-ctx.Done():
				return
			}
			v := h.State()
			if value, due := extend(v.Setting(setting), v.Index(), h.Now()); due {
				// A deposed leader may overwrite its successor's mark, which only makes one interval longer.
				if err := h.Propose(ctx, fsm.SetSetting{Key: setting, Value: value}); err != nil {
					h.Log.Debug("timeline mark not stored", "err", err)
				}
			}
		}
	}})
}

// Between returns the times between which a log index was committed. after is zero if the index is older than the
// first mark, and before is zero if it is newer than the last.
func Between(v *fsm.View, index uint64) (after, before time.Time) {
	return between(v.Setting(setting), index)
}

func between(value string, index uint64) (after, before time.Time) {
	for _, m := range decode(value) {
		if index <= m.index {
			return after, m.time().Add(time.Minute) // the mark's time is rounded down
		}
		after = m.time()
	}
	return after, time.Time{}
}

// extend adds a mark if one is due.
func extend(value string, index uint64, now time.Time) (extended string, due bool) {
	// A recovery or a corrected clock leaves marks in the future.
	marks := slices.DeleteFunc(decode(value), func(m mark) bool { return m.index > index || m.time().After(now) })
	if len(marks) > 0 && now.Sub(marks[len(marks)-1].time()) < markEvery {
		return "", false
	}
	marks = append(marks, mark{index, now.Unix() / 60})
	for extended = encode(marks); len(extended) > maxBytes; extended = encode(marks) {
		kept := marks[:0]
		for i, m := range marks {
			if i%2 == 0 || i >= len(marks)/2 {
				kept = append(kept, m)
			}
		}
		marks = kept
	}
	return extended, true
}

// encode writes each mark as its difference from the previous one, in base 36: "INDEX:MINUTES INDEX:MINUTES ".
func encode(marks []mark) string {
	var b strings.Builder
	var last mark
	for _, m := range marks {
		fmt.Fprintf(&b, "%s:%s ", strconv.FormatUint(m.index-last.index, 36), strconv.FormatInt(m.minute-last.minute, 36))
		last = m
	}
	return b.String()
}

func decode(value string) (marks []mark) {
	var last mark
	for field := range strings.FieldsSeq(value) {
		a, b, _ := strings.Cut(field, ":")
		index, errIndex := strconv.ParseUint(a, 36, 64)
		minutes, errMinutes := strconv.ParseInt(b, 36, 64)
		if errIndex != nil || errMinutes != nil {
			break
		}
		last = mark{last.index + index, last.minute + minutes}
		marks = append(marks, last)
	}
	return marks
}
