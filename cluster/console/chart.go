package console

import (
	"fmt"
	"iter"
	"maps"
	"slices"
	"strings"
	"time"

	"murder/cluster/admin"
	"murder/cluster/pairs/pairstatus"
)

const (
	maxPeriods = 20
	lagHeight  = 50 // of the viewBox in chart.html
)

// stateStyle is how a state is named and drawn. The bars differ in height, so that they can be read without colour.
type stateStyle struct {
	Name, Class string
	Height      int // of 12
}

var stateStyles = [...]stateStyle{
	admin.PairUnknown:      {"unknown", "unknown", 0},
	admin.PairProtected:    {"protected", "safe", 3},
	admin.PairAsynchronous: {"asynchronous", "async", 5},
	admin.PairUnprotected:  {"not protected", "exposed", 7},
	admin.PairNoReplica:    {"no working replica", "alone", 9},
	admin.PairDeferring:    {"deferring mail", "deferring", 11},
	admin.PairUnreachable:  {"backend unreachable", "out", 12},
}

// chart draws a pair's last day as SVG paths, in which a minute is one unit wide and y grows upwards.
type chart struct {
	Backend, Partner string
	Width            int // 0 if nothing is recorded
	Times            []string

	Bands   []band // the worst last, so that nothing covers it
	Known   string // the path that covers the hatching
	Periods []period
	Earlier int // periods that are not listed

	Lag, LagKnown string
	Scale, Peak   string
}

// band is all the time that a pair has spent in one state.
type band struct {
	stateStyle
	Path, Total string
}

type period struct{ From, Length, State, Lag string }

// chartsOf draws each history, also without the pairs' statuses. An active pair without one gets an empty chart.
func chartsOf(pairs []pairstatus.Status, histories []admin.PairHistory) []chart {
	charts := make(map[string]chart)
	for _, s := range pairs {
		if s.State == pairstatus.StateActive && s.Replica != "" {
			charts[s.Backend] = chart{Backend: s.Backend, Partner: s.Replica}
		}
	}
	for _, h := range histories {
		ch := chart{Backend: h.Backend, Partner: charts[h.Backend].Partner}
		ch.draw(h)
		charts[h.Backend] = ch
	}
	return slices.SortedFunc(maps.Values(charts), func(a, b chart) int { return strings.Compare(a.Backend, b.Backend) })
}

func (ch *chart) draw(h admin.PairHistory) {
	if last := len(h.States) - 1; h.States[last] == admin.PairUnknown { // this minute may not have had its first sample
		h.States, h.LagSeconds = h.States[:last], h.LagSeconds[:last]
	}

	ch.Width = len(h.States)
	for quarter := range 4 {
		ch.Times = append(ch.Times, minuteOf(h, quarter*(ch.Width+1)/4).Format("15:04"))
	}
	ch.drawStates(h)
	ch.drawLag(h)
	ch.listPeriods(h)
}

func (ch *chart) drawStates(h admin.PairHistory) {
	for state, style := range stateStyles {
		total := 0
		path := bars(h.States, func(s admin.PairState) int {
			if int(s) != state {
				return 0
			}
			total++
			return style.Height
		})
		if total > 0 {
			ch.Bands = append(ch.Bands, band{style, path, hoursAndMinutes(total)})
		}
	}
	ch.Known = bars(h.States, func(s admin.PairState) int { return fullIf(s != admin.PairUnknown) })
}

func (ch *chart) drawLag(h admin.PairHistory) {
	peak := slices.Max(h.LagSeconds)
	if peak == admin.LagUnknown {
		ch.Peak = "not measured"
		return
	}

	top := peak
	for _, round := range []int32{12 * 3600, 3 * 3600, 3600, 1800, 600, 300, 120, 60, 30, 10} {
		if round >= peak {
			top = round
		}
	}
	ch.Scale = lagText(top)
	ch.Peak = "highest " + lagText(peak) + ", at " + minuteOf(h, slices.Index(h.LagSeconds, peak)).Format("15:04")
	ch.Lag = bars(h.LagSeconds, func(lag int32) int { return int((max(lag, 0)*lagHeight + top - 1) / top) })
	ch.LagKnown = bars(h.LagSeconds, func(lag int32) int { return fullIf(lag != admin.LagUnknown) })
}

// listPeriods is the chart as text, the newest first.
func (ch *chart) listPeriods(h admin.PairHistory) {
	for from, to := range runs(h.States) {
		ch.Periods = append(ch.Periods, period{From: minuteOf(h, from).Format("Mon 15:04"), Length: hoursAndMinutes(to - from),
			State: stateStyles[h.States[from]].Name, Lag: lagText(slices.Max(h.LagSeconds[from:to]))})
	}
	ch.Earlier = max(0, len(ch.Periods)-maxPeriods)
	ch.Periods = ch.Periods[ch.Earlier:]
	slices.Reverse(ch.Periods)
}

// bars returns a path with one rectangle for each run of values that have the same height.
func bars[T admin.PairState | int32](values []T, height func(T) int) string {
	heights := make([]int, len(values))
	for i, value := range values {
		heights[i] = height(value)
	}

	var path strings.Builder
	for from, to := range runs(heights) {
		if heights[from] > 0 {
			fmt.Fprintf(&path, "M%d 0V%dH%dV0z", from, heights[from], to)
		}
	}
	return path.String()
}

// fullIf returns a height that fills either plot, or 0.
func fullIf(known bool) int {
	if known {
		return lagHeight
	}
	return 0
}

// runs yields the bounds of each run of equal values.
func runs[T comparable](values []T) iter.Seq2[int, int] {
	return func(yield func(from, to int) bool) {
		for from, to := 0, 0; from < len(values); from = to {
			for to < len(values) && values[to] == values[from] {
				to++
			}
			if !yield(from, to) {
				return
			}
		}
	}
}

func minuteOf(h admin.PairHistory, i int) time.Time {
	return h.Start.Add(time.Duration(i) * time.Minute).Local()
}

func hoursAndMinutes(minutes int) string {
	switch {
	case minutes < 60:
		return fmt.Sprintf("%d min", minutes)
	case minutes%60 == 0:
		return fmt.Sprintf("%d h", minutes/60)
	}
	return fmt.Sprintf("%d h %d min", minutes/60, minutes%60)
}

// lagText rounds up, because a lag is an upper bound.
func lagText(seconds int32) string {
	switch {
	case seconds == admin.LagUnknown:
		return "unknown"
	case seconds < 120:
		return fmt.Sprintf("%d s", seconds)
	case seconds >= 24*3600: // the most that is recorded
		return "24 h or more"
	}
	return hoursAndMinutes(int(seconds+59) / 60)
}
