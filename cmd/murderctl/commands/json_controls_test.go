package commands

import (
	"encoding/json"
	"strings"
	"testing"

	"murder/cmd/murderctl/output"
)

func TestJSONAndArchiveEscapeControls(t *testing.T) {
	const raw, escaped = "\"a\u009b\u202e\"\n", `"a\u009b\u202e"` + "\n"
	var out strings.Builder
	err := output.Print(&out, output.JSONFormat, json.RawMessage(raw), output.Table{})
	if err != nil || out.String() != escaped {
		t.Errorf("-o json: got %q, %v", &out, err)
	}

	for name, want := range map[string]string{"events.json": escaped, missingFile: escaped, "cpu.pprof": raw} {
		if got := printableFile(name, []byte(raw)); string(got) != want {
			t.Errorf("%s: got %q, want %q", name, got, want)
		}
	}
}
