package imap

import (
	"bytes"
	"fmt"

	"murder/internal/cyrusadmin"
	"murder/internal/mbox"
)

// checkDeletedNames refuses to delete mailboxes if their backend's release would crash on a deleted one's longer name.
func (s *session) checkDeletedNames(server mbox.Server, gone []mbox.Entry) error {
	longest := 0
	for _, e := range gone {
		longest = max(longest, cyrusadmin.DeletedLen(s.cfg.Namespace, e.Name))
	}
	if longest <= cyrusadmin.SafeNameLen {
		return nil
	}

	var version cyrusadmin.Version
	x := &exchange{hold: true, stall: s.cfg.Limits.BackendStall, take: func(line []byte) bool {
		isID := bytes.HasPrefix(line, []byte("* ID "))
		if isID {
			version = cyrusadmin.VersionIn(string(line))
		}
		return isID
	}}
	if err := s.ask(server, true, x, func(tag string) []byte { return []byte(tag + " ID NIL\r\n") }); err != nil {
		return err
	}

	excess := longest - version.MaxNameLen()
	switch {
	case excess <= 0:
		return nil
	case len(gone) > 1:
		return no("CANNOT", "A folder's name is too long for deletion: rename it first; murderctl mailbox delete shows which")
	case len(gone[0].Name) == version.MaxNameLen(): // RENAME would truncate it (imapd.c, cmd_rename)
		return no("CANNOT", "The name is too long for deletion: an administrator must first shorten it with murderctl mailbox rename")
	}
	return no("CANNOT", fmt.Sprintf("The name is too long for deletion: first rename the folder to a name that is %d or more characters shorter", excess))
}
