package userstatus

import (
	"strings"
	"testing"

	"murder/cluster/admin"
)

func TestIncompleteSearchDoesNotBlameAClient(t *testing.T) {
	text := whereabouts(admin.Located{User: "jane", Skipped: []string{"INBOX"}}, "")
	if !strings.HasSuffix(text, "Could not search INBOX. It may be there.") {
		t.Error(text)
	}
}
