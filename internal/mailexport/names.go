package mailexport

import (
	"cmp"
	"regexp"
	"strings"

	"murder/internal/mbox"
)

// maxFileName leaves room for a number. Thunderbird shows a folder with a name above 55 characters as empty.
const maxFileName = 48

// unsafe matches what a file system refuses, and what Thunderbird would hide, or take for an escape, an index or a setting.
var unsafe = regexp.MustCompile(`(?i)[\pC/\\:*?"<>|%#;]|^[. ]|[. ~]$|\.(sbd|msf|snm|toc|dat|mozmsgs|html|json|js|log|rdf|bak)$`)

// spellings are the names that a client reserves. Thunderbird opens its special folders only in this case.
var spellings = map[string]string{"cur": "cur_", "new": "new_", "tmp": "tmp_", "inbox": "Inbox", "sent": "Sent", "drafts": "Drafts",
	"trash": "Trash", "junk": "Junk", "archives": "Archives", "templates": "Templates",
	"unsent messages": "Unsent Messages_", "outbox": "Outbox_"} // it would offer to send that mail

// fileName turns a user's text into one component of a path. Several texts can have the same result.
func fileName(text string) string {
	name := strings.ToValidUTF8(text[:min(len(text), maxFileName)], "")
	name = unsafe.ReplaceAllStringFunc(name, func(match string) string { return "_" + string([]rune(match)[1:]) })
	return cmp.Or(spellings[strings.ToLower(name)], name, "_")
}

// label returns the file name for the last level of a mailbox's name, as its user reads it.
func label(name mbox.Name) string {
	if name.IsInbox() {
		return "Inbox"
	}

	_, local := name.Split()
	last := strings.ReplaceAll(string(local[strings.LastIndexByte(string(local), '.')+1:]), "^", ".")
	if decoded, err := mbox.DecodeUTF7(last); err == nil {
		last = decoded
	}
	return fileName(last)
}
