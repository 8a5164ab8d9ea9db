package commands

import "testing"

func TestRateFlag(t *testing.T) {
	for text, want := range map[string]byteRate{
		"40MB/s": 40e6, "40M": 40e6, "1.5 GB/s": 1.5e9, "2MiB/s": 2 << 20, "500kB": 500e3, "20000": 20000,
		"": 0, "40": 0, "-1MB": 0, "40Mbit/s": 0, "fast": 0,
	} {
		var got byteRate
		if err := got.Set(text); got != want || (err == nil) != (want > 0) {
			t.Errorf("%q: %d, %v; want %d", text, got, err, want)
		}
	}
}

func TestSizesAndSpans(t *testing.T) {
	for got, want := range map[string]string{
		byteSize(0): "0 B", byteSize(999_600): "1 MB", byteSize(2_140_000_000): "2.14 GB",
		span(0.84): "0.8 s", span(31): "31 s", span(720): "12 min", span(12000): "3 h 20 min",
	} {
		if got != want {
			t.Errorf("got %q, want %q", got, want)
		}
	}
}
