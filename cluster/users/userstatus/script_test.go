package userstatus

import (
	"fmt"
	"slices"
	"strings"
	"testing"

	"murder/cluster/admin"
)

func TestNoForwardingGoesUnmentioned(t *testing.T) {
	many := slices.Repeat([]admin.SieveAction{{Command: "redirect", Target: "own"}}, maxNamed)
	for want, script := range map[string]admin.SieveScript{
		`notification about some mail to "mailto:x"`: {Actions: []admin.SieveAction{{Command: "notify", Target: "mailto:x"}}},
		"not checked completely, because why":        {Incomplete: "why"},
		`"last"`:                                     {Actions: append(many, admin.SieveAction{Command: "redirect", Target: "last"})},
	} {
		f := facts{status: &admin.UserStatus{Script: &script}}
		got := fmt.Sprint(f.withScript(verdict{verdict: admin.VerdictYes}))
		if !strings.Contains(got, want) || strings.Contains(got, "does not") {
			t.Errorf("got %q, want %q", got, want)
		}
	}
}
