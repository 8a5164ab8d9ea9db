package advice

import (
	"testing"

	"murder/internal/config"
)

func TestFenceProgramMustExist(t *testing.T) {
	for program, want := range map[string]int{"/bin/sh": 0, "/no/such": 1, "/etc/passwd": 1, "/etc": 1} {
		if notes := fenceNotes(&config.Config{Failover: config.Failover{FenceExec: []string{program}}}); len(notes) != want {
			t.Errorf("%s: %v", program, notes)
		}
	}
}
