package userstatus

import (
	"cmp"
	"context"
	"fmt"
	"slices"
	"strings"
	"unicode/utf8"

	"murder/cluster/admin"
	"murder/cluster/peer/identity"
	"murder/internal/backend"
	"murder/internal/cyrusadmin"
	"murder/internal/locate"
	"murder/internal/mbox"
	"murder/internal/sievescan"
)

// maxNamed is how many folders, addresses or lines a sentence names.
const maxNamed = 5

// checkScript returns the user's active script, or why it could not be read.
func (s *Service) checkScript(ctx context.Context, f *facts) (script *admin.SieveScript, problem string) {
	switch {
	case f.inbox != locate.Found:
		return nil, ""
	case s.host.Role != identity.Coordinator:
		return nil, "the leader did not respond"
	case f.slow: // another login would add to its load
		return nil, f.tooSlow()
	}

	ctx, cancel := context.WithTimeout(ctx, probeLimit)
	defer cancel()
	c, err := s.cfg.DialAdmin(ctx, mbox.Server(f.status.Backend))
	if err != nil {
		return nil, backend.Cause(err)
	}
	defer c.Close()

	script, err = readScript(ctx, c, mbox.Name(f.status.Inbox))
	if err != nil {
		return nil, backend.Cause(err)
	}
	return script, ""
}

func readScript(ctx context.Context, c *cyrusadmin.Client, inbox mbox.Name) (*admin.SieveScript, error) {
	active, err := c.ActiveScript(ctx, inbox)
	if err != nil || active.Name == "" {
		return nil, err
	}

	script := &admin.SieveScript{Name: active.Name, Actions: []admin.SieveAction{}, Incomplete: active.Incomplete}
	for _, a := range active.Actions {
		if utf8.RuneCountInString(a.Target) > maxName {
			script.Incomplete = cmp.Or(script.Incomplete, fmt.Sprintf("the target in line %d is too long", a.Line))
		}
		a.Target = fmt.Sprintf("%.*s", maxName, a.Target)
		script.Actions = append(script.Actions, admin.SieveAction(a))
	}
	return script, nil
}

// actionsOf returns a script's actions with these commands. script may be nil.
func actionsOf(script *admin.SieveScript, commands ...string) []admin.SieveAction {
	if script == nil {
		return nil
	}
	return slices.DeleteFunc(slices.Clone(script.Actions), func(a admin.SieveAction) bool { return !slices.Contains(commands, a.Command) })
}

func appliesAlways(a admin.SieveAction) bool { return a.Always }

// scriptEffects words what a script does with these commands: "discards some mail in line 3". It returns "" if it has none.
func scriptEffects(script *admin.SieveScript, commands ...string) string {
	var clauses []string
	for _, command := range commands {
		var wordings []string
		places := map[string][]string{}
		for _, a := range actionsOf(script, command) {
			wording := effectOf(a)
			if places[wording] == nil {
				wordings = append(wordings, wording)
			}
			places[wording] = append(places[wording], placeOf(script, a))
		}

		list := abridge
		if command == sievescan.Redirect || command == sievescan.Notify {
			list = enumerate // any of them may be an intruder's
		}
		for _, wording := range wordings {
			clauses = append(clauses, wording+" "+list(places[wording]))
		}
	}

	if script != nil && script.Incomplete != "" {
		clauses = append(clauses, "was not checked completely, because "+script.Incomplete)
	}
	return strings.Join(clauses, "; it ")
}

func effectOf(a admin.SieveAction) string {
	mail := "some mail"
	if a.Always {
		mail = "all mail"
	}
	if a.Copy {
		mail = "a copy of " + mail
	}

	switch a.Command {
	case sievescan.Redirect:
		return "forwards " + mail + " to"
	case sievescan.Notify:
		return "sends a notification about " + mail + " to"
	case sievescan.FileInto:
		return "files " + mail + " into"
	case sievescan.Include:
		return "includes the unchecked script"
	}
	return a.Command + "s " + mail + " in"
}

func placeOf(script *admin.SieveScript, a admin.SieveAction) string {
	place := fmt.Sprint("line ", a.Line)
	if a.Script != script.Name {
		place += fmt.Sprintf(" of %q", a.Script)
	}
	if a.Target == "" {
		return place
	}
	return fmt.Sprintf("%q (%s)", a.Target, place)
}

// abridge enumerates the first few of at least one item.
func abridge(items []string) string {
	if len(items) > maxNamed {
		items = append(items[:maxNamed:maxNamed], fmt.Sprint(len(items)-maxNamed, " more"))
	}
	return enumerate(items)
}

// withScript adds what happens to mail after the backend has accepted it. Cyrus also replies 250 for discarded mail.
func (f *facts) withScript(v verdict) verdict {
	script := f.status.Script
	if f.scriptProblem != "" && v.verdict == admin.VerdictYes {
		return v.and("The Sieve script was not checked: %s.", f.scriptProblem)
	}
	if script == nil {
		return v
	}

	effects := scriptEffects(script, sievescan.Discard, sievescan.Reject, sievescan.Redirect, sievescan.Notify,
		sievescan.FileInto, sievescan.Include)
	clause := fmt.Sprintf("active Sieve script %q %s", script.Name, cmp.Or(effects, "does not discard, forward or file mail"))
	if v.verdict == admin.VerdictYes && slices.ContainsFunc(actionsOf(script, sievescan.Discard, sievescan.Reject), appliesAlways) {
		return no("filtered", "the "+clause, "").and("Have the user correct their filters. Discarded mail is listed as delivered.")
	}
	return v.and("The %s.", clause)
}

// scriptWarning returns a sentence, with a space before it, if a script can keep accepted mail out of all folders.
func scriptWarning(script *admin.SieveScript) string {
	effects := scriptEffects(script, sievescan.Discard, sievescan.Redirect)
	if effects == "" {
		return ""
	}
	return fmt.Sprintf(" The active Sieve script %q %s.", script.Name, effects)
}

// scriptWhileLocked tells an operator who has locked an account whether an intruder's rules can still run.
func (f *facts) scriptWhileLocked() string {
	switch {
	case f.status.Script != nil:
		return "The active Sieve script still runs, and can forward mail."
	case f.scriptProblem != "" || f.inbox != locate.Found:
		return "If the user has filters, they still run and can forward mail."
	}
	return "No Sieve script is active."
}
