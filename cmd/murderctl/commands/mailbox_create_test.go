package commands

import (
	"strings"
	"testing"

	"murder/cluster/mailboxes/provision"
)

func TestOnlyInboxesAreCreatedConcurrently(t *testing.T) {
	const want = "user.a | user.b user.c | team.x | user.d | user.e user.f | user.a.x | user.a.x.y"
	var list []provision.CreateRequest
	for name := range strings.FieldsSeq(strings.ReplaceAll(want, "|", "")) {
		list = append(list, provision.CreateRequest{Name: name})
	}

	var got []string
	for done := 0; done < len(list); {
		for _, m := range nextGroup(list, done, done/5*5+5) {
			got, done = append(got, m.Name), done+1
		}
		got = append(got, "|")
	}
	if text := strings.Join(got, " "); text != want+" |" {
		t.Errorf("got %s", text)
	}
}
