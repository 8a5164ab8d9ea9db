package provision

import (
	"fmt"
	"testing"

	"murder/test/kit/seed"
)

func TestAnySpellingOfALimit(t *testing.T) {
	r := seed.Rand(t)
	pick := func(list ...string) string { return list[r.IntN(len(list))] }
	for range 500 {
		hundredths, unit := r.Int64N(1<<r.IntN(30)), r.IntN(len(units))
		text := fmt.Sprintf(" %d%s%02d%s%c%s", hundredths/100, pick(".", ","), hundredths%100,
			pick("", " ", "\u00a0"), pick("KMGT", "kmgt")[unit], pick("", "B", "iB"))
		want := (hundredths<<(10*unit) + 99) / 100
		valid := want > 0 && want <= maxLimit

		got, err := ParseLimit(text)
		if (err == nil) != valid || valid && got != want {
			t.Fatalf("%q: got %d, %v; want %d", text, got, err, want)
		}

		at := r.IntN(len(text))
		bad := text[:at] + pick("-", "e", "x", ".", "\x00") + text[at:]
		if got, err := ParseLimit(bad); err == nil {
			t.Fatalf("%q is read as %d", bad, got)
		}
	}
}
