package names

import (
	"slices"
	"strings"

	"murder/cluster/admin"
	"murder/cluster/peer/outcome"
	"murder/fsm"
	"murder/internal/mbox"
)

// Resolve returns the user's inbox or the mailbox that a typed name means, among those that a command can act on, or "".
// It refuses a name with two readings.
func Resolve(ns mbox.Namespace, typed string, eligible func(mbox.Name) bool) (mbox.Name, error) {
	switch found := readings(ns, typed, true, eligible); len(found) {
	case 0:
		return "", nil
	case 1:
		return found[0], nil
	default:
		return "", Ambiguous(ns, typed, found...)
	}
}

// IgnoresDomain reports whether a spelling takes the typed domain for a part of a folder's name. In it, user/jane/Old@example.org
// is the folder Old@example.org of another jane, in the default domain. Commands for folders that need not exist must check that.
func IgnoresDomain(ns mbox.Namespace, typed string, name mbox.Name) bool {
	domain, local := name.Split()
	ats := strings.Count(typed, "@")
	return ns.Virtual && domain == "" && ats > 0 && strings.Count(string(local), "@") == ats
}

// readings returns the eligible Spellings. A mailbox that is spelled exactly excludes similar ones, but not a user.
func readings(ns mbox.Namespace, typed string, users bool, eligible func(mbox.Name) bool) []mbox.Name {
	found := slices.DeleteFunc(Spellings(ns, typed, users), func(name mbox.Name) bool { return !eligible(name) })
	at := slices.IndexFunc(found, func(name mbox.Name) bool { return typed == string(name) || typed == path(name) })
	if at < 0 {
		return found
	}

	exact, inbox := found[at], inboxOf(ns, typed)
	return slices.DeleteFunc(found, func(name mbox.Name) bool { return name != exact && name != inbox })
}

// inboxOf reads a text as a login name. It returns "" for one that cannot be.
func inboxOf(ns mbox.Namespace, text string) mbox.Name {
	user, err := ns.Canonical(text)
	if err != nil {
		return ""
	}
	return ns.Inbox(user)
}

// Ambiguous is the refusal of a name with several readings. It says how to write each.
func Ambiguous(ns mbox.Namespace, typed string, meanings ...mbox.Name) error {
	var choices []string
	for _, name := range meanings {
		what := "the shared mailbox"
		if owner, personal := ns.Owner(name); name.IsInbox() {
			what = "the user " + string(owner)
		} else if personal {
			what = "the folder of " + string(owner)
		}
		choices = append(choices, admin.ShellWord(path(name))+" for "+what)
	}
	return outcome.Refuse("%.200q is ambiguous: write %s", typed, strings.Join(choices, ", or "))
}

// Argument returns a mailbox's name for a command that we print: the internal one, unless a user has or had that as a
// login name.
func Argument(v *fsm.View, ns mbox.Namespace, name mbox.Name) string {
	inbox := inboxOf(ns, string(name))
	if _, exists := v.Get(inbox); exists || len(Deleted(v, ns, inbox)) > 0 {
		return path(name)
	}
	return string(name)
}

var toSlashes = strings.NewReplacer(".", "/", "^", ".")

// path spells a name with a slash, which no login name has: user/jane@example.org, sales/leads, or /sales.
func path(name mbox.Name) string {
	domain, local := name.Split()
	text := toSlashes.Replace(string(local))
	if !strings.Contains(text, "/") {
		text = "/" + text
	}
	if domain != "" {
		text += "@" + domain
	}
	return text
}

var toDots = strings.NewReplacer(".", "^", "/", ".")

// fromPath reverses path for a name without its domain.
func fromPath(local string) string {
	if strings.LastIndexByte(local, '/') == 0 {
		local = local[1:]
	}
	return toDots.Replace(local)
}
