//go:build cyrus

package console

import (
	"fmt"
	"strings"
	"testing"
)

func TestQuotasInChromium(t *testing.T) {
	t.Parallel()
	s := startDeskSite(t)

	// Users without a quota fill the first batch, and the last two have limits that do not count.
	var commands []string
	for i := range 110 {
		commands = append(commands, fmt.Sprintf("CREATE user.a%d", i))
	}
	s.onBackend("cyrus", append(commands, "SETQUOTA user.a108 (MESSAGE 0)", "SETQUOTA user.a109 ()")...)

	message := "Subject: large\r\n\r\n" + strings.Repeat(strings.Repeat("x", 62)+"\r\n", 90*16) // 90 KiB
	for user, limit := range map[string]int{"u1": 100, "u2": 60, "u3": 101} {
		s.onBackend(user, fmt.Sprintf("APPEND INBOX {%d+}\r\n%s", len(message), message))
		s.onBackend("cyrus", fmt.Sprintf("SETQUOTA user.%s (STORAGE %d)", user, limit))
	}
	s.onBackend("cyrus", "CREATE user.jane@example.org", "SETQUOTA user.jane@example.org (STORAGE 0)")

	f1 := logIn(t, s.Cluster, "f1", nil)
	f1.await("/quotas", "3 users are near or over their quota.", "u2 90 KiB of 60 KiB (150 %) full",
		"jane@example.org 0 KiB of 0 KiB (100 %) full", "u1 90 KiB of 100 KiB (90 %) nearly full")
	if _, page := f1.do("/quotas", nil, ""); strings.Contains(page, "incomplete") {
		t.Errorf("a user without a quota counts as an error:\n%s", page)
	}

	s.logInAs("desk")
	eventually(t, func() string {
		return lacks(eval[string](s.browser, `document.activeElement.form?.action ?? ""`), "/mailboxes")
	})
	s.do("Input.insertText", params{"text": "u2"})
	s.load(func() { s.press("Enter") })
	s.wantText("90 KiB of 60 KiB (150 %) full")
	s.inspectCurrent("user-full")
	s.inspect("quotas", s.base+"/quotas")

	s.open(s.base + "/user?name=u2")
	s.submit("/quota", "limit", "2G")
	f1.await("/user?name=u2", "90 KiB of 2 GiB (0 %)")
	f1.await("/quotas", "2 users are near or over their quota.")
}
