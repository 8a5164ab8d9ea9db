package zone

import (
	"slices"
	"strings"
	"testing"

	"murder/fsm"
	"murder/internal/mbox"
)

func paired(name mbox.Server, zone string, state fsm.PairState, partner mbox.Server, partnerZone string) server {
	return server{name: name, zone: zone, Pair: fsm.Pair{State: state, Partner: partner}, partnerZone: partnerZone}
}

func brief(s Step) string {
	switch {
	case s.Blocked != "":
		return "blocked"
	case s.Note != "":
		return "-"
	}
	return string(s.Action) + " " + s.Backend
}

func TestSteps(t *testing.T) {
	for _, c := range []struct {
		state fsm.PairState
		facts server // of a, in north, whose partner is b
		want  string // for fail-over, switch-over, return and cancel
	}{
		{fsm.PairSingle, server{}, "-, -, -, -"},
		{fsm.PairSingle, server{mailboxes: 1}, "blocked, blocked, -, -"},
		{fsm.PairActive, server{}, "fail-over a, switch-over a, -, -"},
		{fsm.PairActive, server{partnerZone: "south", mailboxes: 1, evacuated: true}, "fail-over a, switch-over a, -, -"},
		{fsm.PairActive, server{partnerZone: "north", mailboxes: 1}, "blocked, blocked, -, -"},
		{fsm.PairActive, server{partnerZone: "north", mailboxes: 1, switchingFrom: "a"}, "blocked, blocked, blocked, cancel a"},
		{fsm.PairActive, server{switchingFrom: "a"}, "fail-over a, switch-over a, blocked, cancel a"},
		{fsm.PairActive, server{switchingFrom: "b"}, "fail-over a, blocked, switch-over b, cancel b"},
		{fsm.PairReplica, server{}, "-, -, -, -"},
		{fsm.PairReplica, server{evacuated: true}, "-, -, switch-over b, -"},
		{fsm.PairReplica, server{switchingFrom: "a"}, "-, switch-over a, blocked, cancel a"},
		{fsm.PairReplica, server{switchingFrom: "b"}, "-, blocked, switch-over b, cancel b"},
		{fsm.PairReplica, server{partnerFenced: true}, "blocked, blocked, -, -"},
		{fsm.PairFailingOver, server{mailboxes: 1}, "fail-over a, switch-over a, return a, -"},
		{fsm.PairFailedOver, server{}, "-, -, return a, -"},
		{fsm.PairFailedOver, server{mailboxes: 1}, "fail-over a, -, return a, -"},
		{fsm.PairReturned, server{}, "-, -, return a, -"},
	} {
		s := c.facts
		s.name, s.zone, s.Pair = "a", "north", fsm.Pair{State: c.state, Partner: "b"}

		var got []string
		for _, action := range []Action{FailOver, SwitchOver, Return, Cancel} {
			got = append(got, brief(rules[action](s)))
		}
		if strings.Join(got, ", ") != c.want {
			t.Errorf("%+v: got %q, want %s", s, got, c.want)
		}
	}
}

func TestOutline(t *testing.T) {
	servers := []server{
		paired("a", "north", fsm.PairActive, "ar", "south"), paired("ar", "south", fsm.PairReplica, "a", "north"),
		paired("b", "", fsm.PairActive, "br", "north"), paired("br", "north", fsm.PairReplica, "b", ""),
		paired("c", "north", fsm.PairFailedOver, "cr", "south"), paired("cr", "south", fsm.PairSingle, "", ""),
		paired("d", "north", fsm.PairActive, "dr", "north"), paired("dr", "north", fsm.PairReplica, "d", "north"),
		paired("e", "south", fsm.PairFailedOver, "er", "north"), paired("er", "north", fsm.PairSingle, "", ""),
		paired("f", "south", fsm.PairSingle, "", ""),
	}
	for i := range servers {
		servers[i].requiresSync = i >= 2
	}

	o, err := outline(Request{" North", FailOver}, servers)
	if err != nil || o.Zone != "north" || len(o.Steps) != 6 || !slices.Equal(o.Unzoned, []string{"b"}) ||
		!slices.Equal(o.LoseReplica, []string{"ar", "b", "cr"}) || !slices.Equal(o.DeferMail, []string{"b", "cr"}) {
		t.Errorf("%+v, %v", o, err)
	}

	for req, want := range map[Request]string{{"west", Return}: "are north, south", {"", FailOver}: "are north, south", {"north", "x"}: "unknown action"} {
		if _, err := outline(req, servers); err == nil || !strings.Contains(err.Error(), want) {
			t.Errorf("%+v: %v, want %q", req, err, want)
		}
	}
}
