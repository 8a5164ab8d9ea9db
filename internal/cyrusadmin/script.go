package cyrusadmin

import (
	"cmp"
	"context"
	"regexp"
	"slices"
	"strings"

	"murder/internal/mbox"
	"murder/internal/sievescan"
)

// Script is what a user's active Sieve script does, with the scripts that it includes.
type Script struct {
	Name       string // empty if none is active
	Actions    []sievescan.Action
	Incomplete string // why there may be more actions
	FilesByID  bool   // a fileinto may ignore its target's name (RFC 9042)
	// StoresUnnamed means that it may write to a mailbox of the user that no action names.
	StoresUnnamed bool
	Globals       []string // the server's scripts that it includes
}

// unnamedTarget matches a special use (RFC 8579), a copy of a reply (RFC 8580), and the commands that write to a calendar.
var unnamedTarget = regexp.MustCompile(`(?i):specialuse|:fcc|processimip|processcalendar`)

// ActiveScript uses replication commands, because a ManageSieve login creates a #sieve mailbox from Cyrus 3.6 on
// (timsieved/actions.c, actions_setuser).
func (c *Client) ActiveScript(ctx context.Context, inbox mbox.Name) (Script, error) {
	meta, err := c.Meta(ctx, inbox)
	if err != nil || meta.ActiveScript == "" {
		return Script{}, err
	}

	s := Script{Name: meta.ActiveScript}
	s.Actions, s.Incomplete = sievescan.Actions(meta.ActiveScript, func(name string) (string, bool) {
		if !slices.Contains(meta.Scripts, name) {
			return "", false
		}
		text, readErr := c.ScriptText(ctx, inbox, meta, name)
		err = cmp.Or(err, readErr)
		s.FilesByID = s.FilesByID || strings.Contains(strings.ToLower(text), ":mailboxid")
		s.StoresUnnamed = s.StoresUnnamed || unnamedTarget.MatchString(text)
		s.Globals = append(s.Globals, sievescan.Globals(text)...)
		return text, readErr == nil && text != "" // it is also empty if Cyrus refuses to send it
	})
	return s, err
}
