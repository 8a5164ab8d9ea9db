package commands

import (
	"strings"
	"testing"
)

func TestUsageErrors(t *testing.T) {
	node := answers(t, nil)
	for _, c := range []struct {
		line string
		code int
		want string
	}{
		{"stauts", 1, "Did you mean this?\n  status\n"},
		{"user stauts", 2, "Did you mean this?\n  status\n"},
		{"move user jane", 1, "this command needs --to\nusage: murderctl move user "},
		{"user lock jane", 1, "this command needs --reason\n"},
		{"mailbox resolve user.jane", 1, "this command needs --holder or --deleted\n"},
		{"cluster finalize --plan --yes", 1, "--plan and --yes cannot be combined\n"},
		{"session kick", 1, "either one session"},
		{"session kick --user=", 1, "either one session"},
		{"session kick ABC --user jane", 1, "either one session"},
		{"events --since soon", 2, "an age such as 2h"},
		{"events --since 1h --before 2h", 2, "--since must be earlier"},
	} {
		code, _, stderr := ctlRun(t, "", append(strings.Fields(c.line), "--addr", node)...)
		if code != c.code || !strings.Contains(stderr, c.want) {
			t.Errorf("%s: exit %d, %q; want %d, %q", c.line, code, stderr, c.code, c.want)
		}
	}
}
