package migration

import (
	"context"

	"murder/cluster/admin"
	"murder/cluster/peer/outcome"
	"murder/internal/mbox"
)

const (
	maxExamples = 100
	looks       = 3 // at what differs: it may have been changing
)

// Differences asks the master for its whole map and compares it with ours.
func (g *Gate) Differences(ctx context.Context) (admin.MigrationDifferences, error) {
	var r admin.MigrationDifferences
	if g.old == nil {
		return r, outcome.Refuse("the leader's configuration has no [migration] section")
	}
	v := g.Copy.View()
	seen := make(map[mbox.Name]struct{}, v.Len())
	var suspects []mbox.Name
	err := g.old.List(ctx, func(e mbox.Entry) error {
		r.OldRows++
		seen[e.Name] = struct{}{}
		cur, _ := v.Get(e.Name)
		switch {
		case !alike(cur, e):
			suspects = append(suspects, e.Name)
		case cur.State == mbox.Active && cur.Location != e.Location:
			r.Partition++
		}
		return nil
	})
	if err != nil {
		return r, outcome.Refuse("cannot list the old master's map: %v", err)
	}
	v.Ascend("", func(e mbox.Entry) bool {
		if _, there := seen[e.Name]; !there && !quiet(e) {
			suspects = append(suspects, e.Name)
		}
		return true
	})
	for range looks {
		if suspects, err = g.lookAgain(ctx, suspects, &r); err != nil {
			return r, err
		}
		if len(suspects) == 0 {
			break
		}
	}
	r.Rows = g.Copy.View().Len()
	return r, nil
}

// lookAgain returns the names that still differ, and puts them into r in the place of those before. Ours is compared when
// it knows what the master has answered.
func (g *Gate) lookAgain(ctx context.Context, suspects []mbox.Name, r *admin.MigrationDifferences) (differ []mbox.Name, err error) {
	there := make([]mbox.Entry, len(suspects))
	for i, name := range suspects {
		e, _, err := g.old.Find(ctx, name)
		if err != nil {
			return nil, outcome.Refuse("the old master does not respond for %s: %v", name, err)
		}
		there[i], there[i].Name = e, name
	}
	if err := g.settled(ctx); err != nil && g.Phase().Decides() {
		return nil, outcome.Refuse("no changes arrive from the old master: %v", err)
	}
	v := g.Copy.View()
	r.Examples = nil
	for i, name := range suspects {
		cur, here := v.Get(name)
		if alike(cur, there[i]) {
			continue
		}
		if differ = append(differ, name); len(differ) > maxExamples {
			continue
		}
		d := admin.MigrationDifference{Name: string(name)}
		if here {
			m := admin.MailboxOf(cur)
			d.Here = &m
		}
		if there[i].State != mbox.Absent {
			m := admin.MailboxOf(there[i])
			d.Old = &m
		}
		r.Examples = append(r.Examples, d)
	}
	r.Differ = len(differ)
	return differ, nil
}
