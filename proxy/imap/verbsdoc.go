package imap

import (
	"fmt"
	"io"
	"strings"
)

// WriteVerbs writes docs/reference/imap-verbs.md: the command table as operators and testers read it.
func WriteVerbs(w io.Writer) error {
	var b strings.Builder
	b.WriteString(`# IMAP commands

This page shows how a frontend handles each IMAP command. "make docs" generates it from the frontend's command table.

- **State**: when the command is allowed: *always*, *before login*, *logged in*, or with a mailbox *selected*.
- **Runs on**: the *frontend* itself, the backend of the *selected mailbox*, the backend of the *named mailbox*, the *home
  backend* (which holds the user's INBOX), or *several backends*. *Relayed* commands are streamed and can be pipelined.
  *Refused* commands get NO [CANNOT].
- **Retried**: the command is sent once more if an idle backend connection closes without responding. Other commands
  fail in that case, because their outcome is unknown.
- **Waits for map**: the client gets OK only after the change is in the map, so it is visible at every frontend.
- **Waits for replica**: with [synchronous replication](replication.md#what-is-covered), the client gets OK only after the replica has the change.
- **Referral**: who is referred to the backend, if imap.referrals is set and the backend has a public name. Only clients that
  have sent RLIST, RLSUB or LIST (REMOTE) get referrals.

Any other command gets BAD. If a backend is unreachable, only commands for its mailboxes fail, with NO [UNAVAILABLE].
An open session [waits for the backend of its INBOX](failure-modes.md#open-imap-sessions), and gets BYE instead of NO.

| Command | State | Runs on | Retried | Waits for map | Waits for replica | Referral | Notes |
|---|---|---|---|---|---|---|---|
`)
	// Commands that are handled alike share a row.
	var rows []string
	names := map[string][]string{}
	for _, v := range table() {
		note := v.note
		if v.admin {
			note = strings.TrimSpace("Administrators only. " + note)
		}
		row := fmt.Sprintf("%s | %s | %s | %s | %s | %s | %s", v.phases, v.route, mark(v.idempotent), mark(v.barrier), mark(v.changes()), v.refers, note)
		if names[row] == nil {
			rows = append(rows, row)
		}
		names[row] = append(names[row], v.name)
	}
	for _, row := range rows {
		fmt.Fprintf(&b, "| %s | %s |\n", strings.Join(names[row], ", "), row)
	}
	_, err := io.WriteString(w, b.String())
	return err
}

func mark(yes bool) string {
	if yes {
		return "yes"
	}
	return ""
}

func (p phase) String() string {
	switch p {
	case anyPhase:
		return "always"
	case fresh:
		return "before login"
	case selected:
		return "selected"
	}
	return "logged in"
}

func (r route) String() string {
	return [...]string{"frontend", "selected mailbox, relayed", "selected mailbox", "named mailbox", "home backend", "several backends", "refused"}[r]
}
