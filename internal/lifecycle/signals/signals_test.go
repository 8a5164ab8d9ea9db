package signals

import (
	"os/exec"
	"testing"
)

func TestChildrenKeepDefaultSignals(t *testing.T) {
	Keep()
	for _, name := range []string{"HUP", "PIPE"} {
		if err := exec.Command("/bin/sh", "-c", "kill -"+name+" $$").Run(); err == nil {
			t.Errorf("a child process ignores SIG%s", name)
		}
	}
}
