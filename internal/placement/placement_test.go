package placement

import (
	"fmt"
	"regexp"
	"testing"

	"murder/internal/mbox"
)

func TestOrder(t *testing.T) {
	load := map[mbox.Server]Candidate{
		"a": {Mailboxes: 30, Space: Space{Free: 500, Total: 1000}},
		"b": {Mailboxes: 10, Space: Space{Free: 900, Total: 9000}},
		"c": {Mailboxes: 10, Space: Space{Free: 80, Total: 100}},
	}
	onlyA := []mbox.Server{"a"}
	for name, c := range map[string]struct {
		config Config
		turn   uint64
		want   string
	}{
		"fewest mailboxes by default": {Config{}, 0, "[b c a]"},
		"equal backends take turns":   {Config{}, 2, "[c b a]"},
		"round robin":                 {Config{Policy: RoundRobin}, 4, "[b c a]"},
		"free bytes":                  {Config{Policy: FreeSpace}, 0, "[b a c]"},
		"free share":                  {Config{Policy: FreePercent}, 0, "[c a b]"},
		"weight 0 comes last":         {Config{Policy: Weighted, Weight: weights(map[mbox.Server]int{"a": 0, "b": 0})}, 0, "[c a b]"},
		"a full backend is skipped":   {Config{FullAt: 80}, 0, "[c a]"},
		"so is a nearly full one":     {Config{NearlyFull: func(s mbox.Server) bool { return s == "c" }}, 0, "[b a]"},
		"unless a limit is set":       {Config{FullAt: 100, NearlyFull: func(s mbox.Server) bool { return s == "c" }}, 0, "[b c a]"},
		"unless all are full":         {Config{FullAt: 10}, 0, "[b c a]"},
		"full rather than closed":     {Config{FullAt: 80, Accept: func(s mbox.Server) bool { return s == "b" }}, 0, "[b]"},
		"all closed":                  {Config{Accept: func(mbox.Server) bool { return false }}, 0, "[]"},
		"listed backends":             {Config{Servers: onlyA}, 0, "[a]"},
		"explicit":                    {Config{Policy: Explicit, Servers: onlyA}, 0, "[]"},
		"rule":                        {Config{Policy: Explicit, Rules: []Rule{{Domain: "example.org", Servers: onlyA}}}, 0, "[a]"},
		"rule for other names":        {Config{Rules: []Rule{{Match: regexp.MustCompile(`^shared`), Servers: onlyA}}}, 0, "[b c a]"},
	} {
		candidates := c.config.Candidates("example.org!user.new", []mbox.Server{"c", "a", "b"})
		for i, b := range candidates {
			candidates[i].Mailboxes, candidates[i].Space = load[b.Server].Mailboxes, load[b.Server].Space
		}
		if got := fmt.Sprint(c.config.Order(candidates, c.turn)); got != c.want {
			t.Errorf("%s: got %s, want %s", name, got, c.want)
		}
	}
}

// weights gives 1 to the backends that it does not list.
func weights(list map[mbox.Server]int) func(mbox.Server) int {
	return func(server mbox.Server) int {
		if weight, ok := list[server]; ok {
			return weight
		}
		return 1
	}
}
