package diff

import "testing"

func position(id string, lastUID uint32, modSeq uint64, validity uint32) Position {
	return Position{Identity: id, UniqueID: id, LastUID: lastUID, ModSeq: modSeq, Validity: validity}
}

func TestMeaningsOfAhead(t *testing.T) {
	base := position("a", 5, 9, 2)
	base.crc = 1
	with := func(change func(*Position)) Position {
		p := base
		change(&p)
		return p
	}

	type result struct{ equal, reached, changes, mail bool }
	for name, c := range map[string]struct {
		p    Position
		want result
	}{
		"an unknown checksum": {with(func(p *Position) { p.crc = 0 }), result{equal: true, reached: true}},
		"another quota root":  {with(func(p *Position) { p.QuotaRoot = "user.kim" }), result{equal: true, reached: true}},
		"another checksum":    {with(func(p *Position) { p.crc = 2 }), result{reached: true}},
		"another ACL":         {with(func(p *Position) { p.acl = "kim\tl\t" }), result{reached: true}},
		"a new flag":          {position("a", 5, 10, 2), result{reached: true, changes: true}},
		"a new message":       {position("a", 6, 10, 2), result{reached: true, changes: true, mail: true}},
		"behind":              {position("a", 4, 8, 2), result{}},
		"a later namesake":    {position("b", 1, 2, 3), result{mail: true}},
		"an earlier namesake": {position("b", 9, 20, 1), result{}},
		"no copy":             {},
	} {
		got := result{Equal(c.p, base), c.p.Reached(base), c.p.HasChangesBeyond(base), c.p.HasMailBeyond(base)}
		if got != c.want {
			t.Errorf("%s: %+v, want %+v", name, got, c.want)
		}
	}
}
