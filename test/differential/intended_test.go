//go:build cyrus

package differential

import (
	"fmt"
	"regexp"
	"slices"
	"strings"

	"golang.org/x/text/unicode/norm"

	"murder/internal/mbox"
	"murder/test/kit/imapline"
)

// This file has every exception to the comparison. The numbers are those of docs/reference/limitations.md.

func (st step) verb() string {
	verb, _, _ := strings.Cut(st.command, " ")
	return verb
}

// forCyrus returns the command for which Cyrus must give our result: it matches INBOX in a pattern only in upper case (11).
func (st step) forCyrus() string {
	if st.verb() != "LIST" && st.verb() != "LSUB" {
		return st.command
	}
	return strings.Replace(st.command, `"" "inbox`, `"" "INBOX`, 1)
}

// askFrontend runs a step at the frontend. While it relays the normal form of a name, the backend's notifications pass too (12).
func (s *site) askFrontend(st step) imapline.Reply {
	r := s.ours.do(st.user, st.command)
	if s.rev2 && st.changes && !norm.NFC.IsNormalString(st.command) {
		r.Lines = slices.DeleteFunc(r.Lines, pushedByIdled)
	}
	return r
}

// askCyrus runs a step at the single server. Its listings come from a session without IMAP4rev2, with which Cyrus crashes at
// a name that is not a mailbox (12).
func (s *site) askCyrus(st step) imapline.Reply {
	if !s.rev2 {
		return s.single.do(st.user, st.forCyrus())
	}
	if st.verb() != "LIST" && st.verb() != "LSUB" {
		r := s.single.do(st.user, st.command)
		r.Lines = slices.DeleteFunc(r.Lines, pushedByIdled)
		return r
	}

	command, err := mbox.EncodeUTF7(st.forCyrus())
	r := s.lister.do(st.user, command)
	for i := 0; i < len(r.Lines) && err == nil; i++ {
		r.Lines[i], err = mbox.DecodeUTF7(r.Lines[i])
	}
	if err != nil {
		s.single.t.Fatal(err)
	}
	return r
}

// pushedByIdled recognizes the LIST notifications that Cyrus sends an IMAP4rev2 client at any time (imapd.c, push_updates).
// A line that gives a name's normal form is a command's own response, and is still compared.
func pushedByIdled(line string) bool {
	_, oldName, _ := strings.Cut(line, "OLDNAME")
	return strings.HasPrefix(line, "* LIST ") && norm.NFC.IsNormalString(oldName)
}

// intendedRefusal reports whether the frontend refused what only a single server can do.
func intendedRefusal(st step, r imapline.Reply) bool {
	switch st.verb() {
	case "CREATE", "RENAME": // 1, 7
		outsideDomain := st.creates.domain == "" && strings.Contains(st.creates.path, "!")
		return strings.Contains(r.Text, "The new place is on another server") || outsideDomain && r.Status == "NO"
	case "SETQUOTA": // 8
		return strings.HasPrefix(r.Text, "[NONEXISTENT]")
	case "SUBSCRIBE", "SETMETADATA": // 2, 3
		return st.user == admin && (strings.Contains(r.Text, "You have no INBOX") || strings.Contains(r.Text, "belong to each backend"))
	}
	return false
}

// hiddenMailbox reports whether Cyrus revealed a mailbox on which the user lacks the right that the command needs (4).
func hiddenMailbox(st step, ours, single imapline.Reply) bool {
	if ours.Status != "NO" || single.Status != "OK" || st.user == admin {
		return false
	}
	switch st.verb() {
	case "GETMETADATA":
		return !slices.ContainsFunc(single.Lines, func(line string) bool { return strings.HasPrefix(line, "* METADATA") })
	case "LISTRIGHTS":
		return true
	}
	return false
}

var (
	listLine  = regexp.MustCompile(`^(\* (?:LIST|LSUB)) \(([^)]*)\)(.*)$`)
	noMailbox = regexp.MustCompile(`Noselect|NonExistent`)
	literal   = regexp.MustCompile(`\{\d+\}\r\n`)
	quotaUsed = regexp.MustCompile(`\(STORAGE \d+`)
	deletedAt = regexp.MustCompile(`(DELETED.*[./])[0-9A-F]{8}`)
)

func (st step) subscriptions() bool {
	return st.verb() == "LSUB" || strings.HasPrefix(st.command, "LIST (SUBSCRIBED)")
}

// staleSubscriptions returns the names that either side lists among the subscriptions, but not as mailboxes (5).
func staleSubscriptions(st step, lines []string) map[string]bool {
	stale := make(map[string]bool)
	for _, line := range lines {
		if m := listLine.FindStringSubmatch(line); m != nil && st.subscriptions() && noMailbox.MatchString(m[2]) {
			stale[strings.ReplaceAll(m[3], `"`, "")] = true
		}
	}
	return stale
}

// canonical returns the untagged responses without what the protocol leaves open, such as quoting and order, and without
// the intended differences.
func (s *site) canonical(st step, r imapline.Reply, stale map[string]bool) []string {
	acrossDomains := s.virtual && st.user == admin
	anyLevels := acrossDomains || !strings.Contains(st.command, `%"`)
	var lines []string
	for _, line := range r.Lines {
		// Cyrus reports progress, and complains about the rest of an earlier command that it refused halfway.
		if strings.HasPrefix(line, "* OK ") || line == "* BAD Invalid tag" {
			continue
		}
		line = literal.ReplaceAllString(line, "") // Cyrus sends UTF-8 names so
		if m := listLine.FindStringSubmatch(line); m != nil {
			flags := strings.Fields(m[2])
			if stale[strings.ReplaceAll(m[3], `"`, "")] || anyLevels && noMailbox.MatchString(m[2]) { // 5, 6, 9
				continue
			}
			flags = slices.DeleteFunc(flags, func(flag string) bool {
				return st.subscriptions() && flag != `\Subscribed` || acrossDomains && strings.HasSuffix(flag, "Children") // 5, 6
			})
			slices.Sort(flags)
			line = fmt.Sprint(m[1], flags, deletedAt.ReplaceAllString(m[3], "${1}TIME"))
		}
		line = quotaUsed.ReplaceAllString(line, "(STORAGE USED") // 10
		lines = append(lines, strings.ReplaceAll(line, `"`, ""))
	}
	slices.Sort(lines)
	return slices.Compact(lines) // Cyrus repeats some names
}
