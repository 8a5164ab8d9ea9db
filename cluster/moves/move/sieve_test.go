package move

import (
	"fmt"
	"testing"
)

func TestScriptNeeds(t *testing.T) {
	for script, want := range map[string]string{
		`require ["include"]; include :optional :GLOBAL "spam"; keep;`:                       `{[spam] [] []}`,
		`include :personal "mine";`:                                                          `{[] [mine] []}`,
		"if header :is \"to\" \"fileinto\" {\r\n FileInto :flags [\"a\"] \"x \\\"y\"; }":     `{[] [] [x "y]}`,
		"# include :global \"a\";\n/* fileinto \"b\";\n */ keep;":                            `{[] [] []}`,
		"vacation text:\r\nfileinto \"a\"; include :global \"b\";\r\n.\r\n; fileinto \"c\";": `{[] [] [c]}`,
		`fileinto "unterminated`:                                                             `{[] [] []}`,
	} {
		if got := fmt.Sprint(needsOf(script)); got != want {
			t.Errorf("%q needs %s, want %s", script, got, want)
		}
	}
}
