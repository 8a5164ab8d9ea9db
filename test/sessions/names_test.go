//go:build cyrus

package sessions

import (
	"strings"
	"testing"

	"murder/test/cyrus"
)

// With UTF-8 names a frontend responds as its backends do, also to names in decomposed form.
func (s *site) testUTF8(t *testing.T) {
	release := s.nodes[0].Release()
	c := s.login(t, owner)
	offered := c.ok("CAPABILITY") + " "
	for name, since := range map[string]int{"IMAP4rev2": 10, "URL-PARTIAL": 8, "UTF8=ACCEPT": 12} {
		if strings.Contains(offered, " "+name+" ") != release.AtLeast(t, 3, since) {
			t.Errorf("%s is wrong in %s", name, offered)
		}
	}
	for _, extension := range []string{"IMAP4rev2", "UTF8=ACCEPT"} {
		if !strings.Contains(offered, extension) {
			continue
		}
		transcript := func(c *client) string {
			f := s.folder(t, 1)
			text := c.ok("ENABLE %s", extension)
			for _, command := range []string{`CREATE "F.e´"`, "APPEND \"F.e´\" {14+}\r\nSubject: x\r\n\r\n", `RENAME "F.e´" "F.a´"`, `STATUS "F.á" (MESSAGES)`,
				`EXAMINE "F.a´"`, "SEARCH ALL", "UNSELECT", `DELETE "F.a´"`, `LIST "" "F.*"`} {
				c.ok("%s", strings.NewReplacer("F.", f.name()+".", "´", "\u0301").Replace(command))
				for _, line := range c.seen {
					if !strings.HasPrefix(line, "* OK") && !strings.HasPrefix(line, "* ESEARCH") && !pushedByIdled(line) {
						text += "\n" + line
					}
				}
			}
			return strings.ReplaceAll(text, f.base, "F")
		}
		ours, direct := transcript(s.login(t, owner)), transcript(dial(t, s.nodes[s.at].Addr(cyrus.IMAPPort), owner, false))
		if ours != direct {
			t.Errorf("%s:\n%s\nat the backend:\n%s", extension, ours, direct)
		}
		c := s.login(t, owner)
		s.change(t, "CREATE INBOX.&AOQ-", "SUBSCRIBE INBOX.&AOQ-", "SUBSCRIBE INBOX.elsewhere")
		c.ok("ENABLE %s", extension)
		want(t, c.ok(`LIST (SUBSCRIBED) "" *`), `"INBOX.ä"`, "INBOX.elsewhere")
		want(t, c.ok(`LIST (SUBSCRIBED) "" * RETURN (STATUS (MESSAGES))`), "(MESSAGES 0)", "INBOX.elsewhere")
		c.ok("APPEND \"INBOX.ä\" {14+}\r\nSubject: x\r\n\r\n")
		c.ok("APPEND INBOX CATENATE (URL %q)", "/INBOX.%C3%A4/;UID=1") // which Cyrus itself does not find
		s.change(t, "RENAME INBOX.&AOQ- "+s.folder(t, 0).name()+".old")
		want(t, ours, "* ENABLED "+extension, "(MESSAGES 1)")
	}
	if strings.Contains(offered, "UTF8=ACCEPT") { // which Cyrus's own proxy could not relay
		c.ok("ENABLE UTF8=ACCEPT")
		c.ok("APPEND INBOX UTF8 (~{15+}\r\nSubject: é\r\n\r\n)")
		c.ok("APPEND INBOX CATENATE (UTF8 (~{15+}\r\nSubject: é\r\n\r\n) TEXT {1+}\r\nx)")
	}
	if strings.Contains(offered, "URL-PARTIAL") {
		f := s.folder(t, 1)
		c.ok("APPEND %s CATENATE (URL \"/%s/;UID=1/;PARTIAL=0.9\" TEXT {5+}\r\nx\r\n\r\n)", f.name(), f.name())
		want(t, strings.Join(f.change(t, "UID FETCH 2 (RFC822.SIZE)"), "\n"), "RFC822.SIZE 14")
	}
}

// pushedByIdled recognizes the notifications that Cyrus sends an IMAP4rev2 client at any time (imapd.c, push_updates). They
// are no command's response, and a frontend does not promise to relay them.
func pushedByIdled(line string) bool {
	return strings.HasPrefix(line, "* LIST () ") || strings.HasPrefix(line, `* LIST (\NonExistent) `) && !strings.Contains(line, "OLDNAME")
}
