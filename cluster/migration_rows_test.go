package cluster

import (
	"fmt"
	"runtime"
	"testing"

	"murder/cluster/admin"
	"murder/cluster/consensus/commit"
)

// dumped fills an old master, follows it twice, and returns what each time cost: entries of the log, and allocations.
func dumped(t *testing.T, rows int) (entries [2]uint64, allocations [2]uint64) {
	m := startMurder(t, 1, 0)
	for i := range rows {
		m.old.write(at(fmt.Sprintf("user.u%06d.folder", i), fmt.Sprintf("b%d!default", i%8)))
	}
	for i := range entries {
		var before, after runtime.MemStats
		c1 := m.waitLeader()
		from := c1.View().Index()
		runtime.ReadMemStats(&before)
		m.follow()
		runtime.ReadMemStats(&after)
		entries[i], allocations[i] = c1.View().Index()-from, after.Mallocs-before.Mallocs
		if n := c1.View().Len(); n != rows {
			t.Fatalf("%d records of %d", n, rows)
		}
		m.change(admin.MigrateAbort, admin.MigrationRequest{})
	}
	return entries, allocations
}

// The price of a first dump grows with its rows, and no faster. A map that is here already is only compared. It does not
// run beside other tests, whose allocations would count.
func TestMigrationCostOfRows(t *testing.T) {
	const few, many = 10_000, 80_000
	fewEntries, fewAllocations := dumped(t, few)
	manyEntries, manyAllocations := dumped(t, many)
	t.Logf("%d rows: %d entries, %d allocations; %d rows: %d, %d", few, fewEntries, fewAllocations, many, manyEntries, manyAllocations)
	const aside = 40 // changes of the phase, checkpoints, ticks
	if full := uint64(many / 2 / commit.MaxUnit); manyEntries[0] > full+full/10+aside || manyEntries[1] > aside {
		t.Errorf("%d rows took %d entries of the log, and again %d", many, manyEntries[0], manyEntries[1])
	}
	for i, name := range []string{"first", "again"} {
		if each := float64(manyAllocations[i]) / float64(fewAllocations[i]) / (many / few); each > 1.3 {
			t.Errorf("%s: each of %d rows took %.1f times the allocations of each of %d", name, many, each, few)
		}
	}
}
