package relay

import (
	"strings"
	"testing"

	"murder/internal/csync"
	"murder/internal/mbox"
)

func TestSkippedSharedMailbox(t *testing.T) {
	for commands, want := range map[string]bool{
		"GET news; PUT news; RESTART; GET user.kim":                   false,
		"GET news; PUT news; GET user.kim":                            true,
		"GET a.org!news; GET a.org!user.kim":                          true,
		"GET DELETED.news.1; GET a.org!DELETED.user.kim.1":            true,
		"GET news; GET sales":                                         false,
		"GET user.kim; GET user.lee":                                  false,
		"GET user.kim; PUT news; GET user.kim":                        false,
		"GET user.kim; PUT news; GET user.lee":                        true,
		"GET news; REFUSED user.kim; GET user.kim":                    false,
		"REFUSED news; RESTART":                                       true,
		"GET user.kim; REFUSED user.kim; RESTART; GET user.lee":       false,
		"GET DELETED.user.kim.1; REFUSED DELETED.user.kim.1; RESTART": false,

		// sync_client -A
		"GET news; PUT news; USER; GET user.kim": false,
		"USER; RESTART; GET news; GET user.kim":  true,

		// sync_cache_db_path
		"FULL; UPLOAD; PUT user.kim; RESTART":                   true,
		"REFUSED news; REFUSED user.kim; PUT user.kim; RESTART": true,
		"GET news; REFUSED user.kim; PUT user.lee; RESTART":     true,
		"REFUSED news; GET news; REFUSED news; RESTART":         true,
		"REFUSED news; GET news; PUT news; RESTART":             false,
		"REFUSED user.kim; RESTART; PUT news; RESTART":          false,
	} {
		kinds := map[string]string{"GET": "GET MAILBOXES", "PUT": "APPLY MAILBOX", "REFUSED": "APPLY MAILBOX", "RESTART": "RESTART",
			"USER": "GET USER", "UPLOAD": "APPLY MESSAGE", "FULL": "APPLY MESSAGE"}
		var b batch
		var refused *failure
		got := false
		for command := range strings.SplitSeq(commands, "; ") {
			verb, name, _ := strings.Cut(command, " ")
			r := csync.Request{Kind: kinds[verb], Mailbox: name}
			skips := b.skips(r, refused, mbox.Namespace{})
			got = got || skips
			if verb == "REFUSED" || verb == "FULL" {
				refused = &failure{Request: r}
			}
		}
		if got != want {
			t.Errorf("%s: skipped is %v", commands, got)
		}
	}
}
