package safejson

import (
	"bytes"
	"encoding/json"
	"strings"
	"testing"

	"murder/test/kit/seed"
)

func FuzzEncoder(f *testing.F) {
	const hidden = "\x1b\x7f\u009b\u202e\u2066\u200b\U000e0041"
	seed.Corpus(f, 100, "\\\"\x7f", hidden, "ü\\"+hidden+"ü", "plain")

	f.Fuzz(func(t *testing.T, data []byte) {
		var out bytes.Buffer
		if err := NewEncoder(&out).Encode(string(data)); err != nil {
			t.Fatal(err)
		}

		var got string
		err := json.Unmarshal(out.Bytes(), &got)
		if err != nil || got != string(bytes.Runes(data)) {
			t.Errorf("%q has the value %q: %v", &out, got, err)
		}
		if strings.ContainsAny(out.String(), hidden) || strings.Count(out.String(), "ü") != strings.Count(got, "ü") {
			t.Errorf("the wrong characters are escaped in %q", &out)
		}
	})
}
