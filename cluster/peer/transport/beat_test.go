package transport

import "testing"

// A beat that lacks what came later is whole, and nothing makes reading one fail badly.
func FuzzBeat(f *testing.F) {
	b := Beat{Leading: true, Term: 1, Applied: 2, Last: 3, Diverged: true}
	f.Add(b.append(nil))
	f.Add([]byte{1, 5, 6, 7})
	f.Fuzz(func(t *testing.T, data []byte) {
		b, err := decodeBeat(data)
		if err != nil {
			return
		}
		if again, err := decodeBeat(b.append(nil)); err != nil || again != b {
			t.Errorf("%+v comes back as %+v, %v", b, again, err)
		}
	})
}
