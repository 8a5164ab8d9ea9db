package console

import (
	"strings"
	"testing"

	"murder/cluster/admin"
	"murder/cluster/pairs/pairstatus"
)

func siteWithHistory(t *testing.T, h admin.PairHistory) *site {
	s := newSite(t, false)
	h.Backend, h.Start = "be1", s.now
	s.days = []admin.PairHistory{h}
	s.pairs = []pairstatus.Status{
		{Backend: "be1", Replica: "be1r", State: pairstatus.StateActive},
		{Backend: "old", Replica: "be1", State: pairstatus.StateReturned},
		{Backend: "be2", Replica: "be2r", State: pairstatus.StateActive},
	}
	return s
}

func TestChartLeavesGapsUnknown(t *testing.T) {
	t.Parallel()
	const safe, gap, alone = admin.PairProtected, admin.PairUnknown, admin.PairNoReplica
	page := siteWithHistory(t, admin.PairHistory{
		States:     []admin.PairState{safe, safe, gap, alone, safe, gap},
		LagSeconds: []int32{0, 6, -1, -1, 60, -1},
	}).page("/backends")

	wantAll(t, page, "Protection of be1, unknown for 1 min, protected for 3 min, no working replica for 1 min",
		`"known" d="M0 0V50H2V0zM3 0V50H5V0z"`, `"alone" d="M3 0V9H4V0z"`,
		"Lag of be1: highest 60 s", `"known" d="M0 0V50H2V0zM4 0V50H5V0z"`, `"behind" d="M1 0V5H2V0zM4 0V50H5V0z"`,
		"Nothing is recorded.")
	if n := strings.Count(page, "<h3"); n != 2 {
		t.Errorf("%d charts for 2 pairs", n)
	}
}

func TestChartOfFlappingPairIsBounded(t *testing.T) {
	t.Parallel()
	var h admin.PairHistory
	for range 12 * 60 {
		h.States = append(h.States, admin.PairProtected, admin.PairUnreachable)
		h.LagSeconds = append(h.LagSeconds, 1, 86400)
	}

	page := siteWithHistory(t, h).page("/backends")
	wantAll(t, page, "backend unreachable for 12 h", "24 h or more", "not listed: 1,420.")
	if len(page) > 64<<10 {
		t.Errorf("the page has %d bytes", len(page))
	}
}
