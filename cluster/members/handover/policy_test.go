package handover

import (
	"slices"
	"testing"
	"time"

	"murder/cluster/peer/transport"
)

func near(ms int) transport.Fitness {
	return transport.Fitness{Flush: time.Duration(ms) * time.Millisecond}
}

func far(ms int) transport.Fitness { return transport.Fitness{TieBreaker: true, Flush: near(ms).Flush} }

func links(f transport.Fitness, reached, unreached uint64) transport.Fitness {
	f.Reached, f.Unreached = reached, unreached
	return f
}

func TestChoose(t *testing.T) {
	for _, tt := range []struct {
		name         string
		own, a, b    transport.Fitness
		failed, want string
	}{
		{"healthy", near(40), near(1), near(1), "", ""},
		{"slow leader", near(300), near(300), near(2), "", "b"},
		{"all are slow", near(900), near(120), near(300), "", ""},
		{"all are near the limit", near(105), near(95), near(60), "", ""},
		{"the others report no latency", near(300), near(0), near(0), "", ""},
		{"only the tie-breaker is fast", near(300), near(300), far(1), "", ""},
		{"tie-breaker", far(1), far(1), near(0), "", "b"},
		{"tie-breaker, and all are slow", far(300), near(300), near(300), "", "a"},
		{"tie-breaker with the only fast disk", far(1), near(300), near(300), "", ""},
		{"a bad link", links(near(1), 3, 1), links(near(1), 3, 1), links(far(1), 4, 0), "", "b"},
		{"a server is down for all", links(near(1), 3, 1), links(near(1), 3, 1), near(1), "", ""},
		{"only the tie-breaker reaches all", links(far(1), 4, 0), links(near(1), 3, 1), links(near(1), 3, 1), "", ""},
		{"all are tie-breakers", far(1), far(1), far(1), "", ""},
		{"another target after a failure", far(1), near(1), near(1), "a", "b"},
		{"the only target after a failure", far(1), near(1), far(1), "a", "a"},
	} {
		if got, _ := choose(tt.own, []candidate{{"a", tt.a}, {"b", tt.b}}, tt.failed); got != tt.want {
			t.Errorf("%s: hands over to %q, want %q", tt.name, got, tt.want)
		}
	}
}

func TestHandoversFormNoCycle(t *testing.T) {
	var all []transport.Fitness
	for _, ms := range []int{0, 1, 25, 99, 100, 400, 5000} {
		all = append(all, near(ms), far(ms))
	}

	for _, from := range all {
		for _, to := range all {
			if reasonToYield(from, to) != (reason{}) && Preference(to) <= Preference(from) {
				t.Errorf("%+v hands over to %+v", from, to)
			}
		}
	}
}

func TestPacing(t *testing.T) {
	for _, tt := range []struct {
		name      string
		why       reason
		reelected bool // after each attempt; otherwise the attempts fail
		seconds   int
		want      []int
	}{
		{"no reason", reason{}, false, 60, nil},
		{"failures", slowDisk, false, 1000, []int{4, 9, 19, 39, 79, 159, 319, 619, 919}},
		{"slow disk", slowDisk, true, 700, []int{4, 304, 604}},
		{"tie-breaker", tieBreaker, true, 30, []int{0, 10, 20}},
	} {
		var pace pacing
		var attempts []int
		term := uint64(1)
		for second := range tt.seconds {
			now := time.Unix(int64(second), 0)
			pace.observe(term, tt.why, now)
			if !pace.due(now) {
				continue
			}
			pace.attempted("a", now)
			attempts = append(attempts, second)
			if tt.reelected {
				term++
			}
		}
		if !slices.Equal(attempts, tt.want) {
			t.Errorf("%s: attempts at %v, want %v", tt.name, attempts, tt.want)
		}
	}
}
