package delegate

import (
	"testing"

	"murder/internal/mbox"
)

func TestOnlyInboxesAreCreated(t *testing.T) {
	for name, want := range map[mbox.Name]bool{
		"user.jane":               true,
		"user.jane^doe":           true,
		"user.jane@example^org":   true, // without virtual domains
		"example.org!user.jane":   true,
		"user.jane.work":          false,
		"user.jane/work":          false,
		"example.org!user.jane/x": false,
		"user.jane\r\n":           false,
		"shared":                  false,
	} {
		if got := isInbox(name); got != want {
			t.Errorf("isInbox(%q) = %t, want %t", name, got, want)
		}
	}
}
