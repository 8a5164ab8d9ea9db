package decide

import (
	"testing"

	"murder/cluster/consensus/lineage"
	"murder/internal/mbox"
)

func TestOnlyFoldersAreDroppedInDoubt(t *testing.T) {
	h := lineage.History{Since: 5, Current: map[mbox.Name]*lineage.Life{}}
	records := Records{Present: []mbox.Entry{{Name: "user.kim"}, {Name: "team"}}}
	for _, name := range []mbox.Name{"user.kim.new", "user.lee", "user.lee.Sent", "team.new"} {
		h.Current[name], records.Lacking = &lineage.Life{CreatedIndex: 6}, append(records.Lacking, mbox.Entry{Name: name})
	}

	records.DropUnacknowledged(h, nil, false)
	if len(records.Dropped) != 1 || records.Dropped[0].Name != "user.kim.new" || len(records.Lacking) != 3 {
		t.Errorf("got %+v", records)
	}
}

func TestOnlyNewMailboxesAreDropped(t *testing.T) {
	const name = "user.kim.new"
	for what, c := range map[string]struct {
		since   uint64
		life    *lineage.Life
		record  mbox.Entry
		doubted []string
		want    bool
	}{
		"created after the point":    {since: 5, life: &lineage.Life{CreatedIndex: 6}, want: true},
		"another user is in doubt":   {since: 5, life: &lineage.Life{CreatedIndex: 6}, doubted: []string{"user.lee"}, want: true},
		"created before the point":   {since: 5, life: &lineage.Life{CreatedIndex: 5}},
		"older than the history":     {since: 5},
		"adopted":                    {since: 5, life: &lineage.Life{}},
		"no point":                   {life: &lineage.Life{CreatedIndex: 6}},
		"renamed":                    {since: 5, life: &lineage.Life{CreatedIndex: 6, EarlierName: "user.kim.old"}},
		"its user has doubted names": {since: 5, life: &lineage.Life{CreatedIndex: 6}, doubted: []string{"user.kim.other"}},
		"already missing":            {since: 5, life: &lineage.Life{CreatedIndex: 6}, record: mbox.Entry{Missing: true}},
		"in transfer":                {since: 5, life: &lineage.Life{CreatedIndex: 6}, record: mbox.Entry{Transfer: true}},
	} {
		c.record.Name = name
		records := Records{Lacking: []mbox.Entry{c.record}}
		records.DropUnacknowledged(lineage.History{Since: c.since, Current: map[mbox.Name]*lineage.Life{name: c.life}}, c.doubted, true)
		if dropped := len(records.Dropped) == 1; dropped != c.want || len(records.Dropped)+len(records.Lacking) != 1 {
			t.Errorf("%s: %+v", what, records)
		}
	}
}
