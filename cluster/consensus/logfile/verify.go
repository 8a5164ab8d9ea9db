package logfile

// Report is the result of Verify.
type Report struct {
	First    uint64  `json:"first"`
	Last     uint64  `json:"last"`
	Snapshot uint64  `json:"snapshot"`
	Entries  uint64  `json:"entries"`
	Commands uint64  `json:"commands"`
	Damaged  uint64  `json:"damaged"`
	Damage   []Entry `json:"damage,omitempty"` // the first of them
}

// maxDamage is how many corrupt entries a Report lists.
const maxDamage = 20

// Verify reads and checks every entry.
func (f *File) Verify() Report {
	r := Report{First: f.First, Last: f.Last, Snapshot: f.Snapshot}
	f.Each(0, func(e Entry) bool {
		r.Entries++
		r.Commands += uint64(len(e.Commands))
		if e.Damage != "" {
			if r.Damaged++; r.Damaged <= maxDamage {
				r.Damage = append(r.Damage, e)
			}
		}
		return true
	})
	return r
}
