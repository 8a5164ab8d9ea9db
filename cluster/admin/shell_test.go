package admin

import (
	"os/exec"
	"testing"
)

func TestShellWord(t *testing.T) {
	t.Parallel()
	for _, name := range []string{"user.a", "user.a.Sent Items", "user.a.Entw&APw-rfe", "example.org!user.a^b", "user.a.Bob's $HOME (old); *"} {
		if out, err := exec.CommandContext(t.Context(), "sh", "-c", "printf %s "+ShellWord(name)).Output(); err != nil || string(out) != name {
			t.Errorf("a shell reads %s as %q (%v)", ShellWord(name), out, err)
		}
	}
}
