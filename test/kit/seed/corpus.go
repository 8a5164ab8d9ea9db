package seed

import (
	"slices"
	"testing"
)

// Corpus gives a fuzz target that takes one []byte its samples, and count variants of them in which bytes are removed,
// repeated, or replaced with ones from syntax. They are the same in every run, so ordinary tests get a short, stable fuzz run.
func Corpus(f *testing.F, count int, syntax string, samples ...string) {
	for _, s := range samples {
		f.Add([]byte(s))
	}
	r := From(1)
	for range count {
		b := []byte(samples[r.IntN(len(samples))])
		for changes := 1 + r.IntN(3); changes > 0 && len(b) > 0; changes-- {
			from := r.IntN(len(b))
			to := min(from+1+r.IntN(8), len(b))
			switch r.IntN(4) {
			case 0:
				b = slices.Delete(b, from, to)
			case 1:
				b = slices.Insert(b, r.IntN(len(b)), slices.Clone(b[from:to])...)
			case 2:
				b = slices.Insert(b, from, syntax[r.IntN(len(syntax))])
			default:
				b[from] = syntax[r.IntN(len(syntax))]
			}
		}
		f.Add(b)
	}
}
