package provision

import (
	"net/url"
	"slices"
	"strconv"
	"strings"

	"golang.org/x/text/unicode/norm"

	"murder/cluster/admin/names"
	"murder/cluster/peer/outcome"
	"murder/internal/cyrussync"
	"murder/internal/mbox"
)

// Cyrus's rules for new names (mboxname.c, mboxname_policycheck) are checked here, so that a list does not fail halfway.
const (
	maxNewName = 490
	// badInName is the ASCII that GOODCHARS lacks, and "*" and "?", which no quota root may have (mboxlist.c, mboxlist_setquotas).
	badInName = "!\"%*/;<>?\\`{|}"
	// badInUser keeps out a person's full name, and "+", which begins the folder in an address.
	badInUser = " ,+()[]"
)

// newName converts the typed name of a mailbox that does not exist yet. A name without "/" or "user." is a user's, unless
// shared is set.
func (d directory) newName(typed string, shared bool) (mbox.Name, error) {
	typed = norm.NFC.String(strings.TrimSpace(typed))
	invalid := func(why string) (mbox.Name, error) {
		return "", outcome.Refuse("%.80q is not a valid name: %s", typed, why)
	}

	domain, levels := d.splitName(typed, shared)
	personal := strings.EqualFold(levels[0], "user")
	switch {
	case slices.ContainsFunc(levels, func(level string) bool { return level == "" || level != strings.TrimSpace(level) }):
		return invalid("a part of it is empty, or begins or ends with a space")
	case personal && (shared || len(levels) == 1):
		return invalid(`shared mailboxes cannot be called "user", or be below it`)
	case strings.Trim(domain, "abcdefghijklmnopqrstuvwxyz0123456789.-_") != "":
		return invalid("a domain may have only ASCII letters, digits, dots and hyphens")
	}

	for i, level := range levels {
		isUser := personal && i == 1
		for _, r := range level {
			if r < ' ' || r == 0x7f || strings.ContainsRune(badInName, r) || r == '@' && d.ns.Virtual || isUser && strings.ContainsRune(badInUser, r) {
				return invalid("it contains " + strconv.QuoteRune(r))
			}
		}
		encoded, err := d.encodeLevel(level, isUser)
		if err != nil {
			return invalid(err.Error())
		}
		levels[i] = strings.ReplaceAll(encoded, ".", "^")
	}
	if personal {
		levels[0] = "user"
	}

	local := mbox.Name(strings.Join(levels, "."))
	name := local
	if domain != "" && !strings.EqualFold(domain, d.ns.DefaultDomain) {
		name = mbox.Name(domain) + "!" + local
	}
	switch {
	case len(name) > maxNewName:
		return invalid("it is longer than " + strconv.Itoa(maxNewName) + " bytes")
	case local == "user.anyone", local == "user.anonymous", strings.EqualFold(levels[0], "INBOX"), local[0] == '$', local[0] == '~',
		d.ns.IsDeleted(name + ".x"), !d.ns.IsMail(name), cyrussync.IsProbe(name):
		return invalid("it is reserved")
	}
	return name, nil
}

// splitName accepts the forms of the map (example.org!user.jane), of cyradm (user/jane@example.org) and of a login.
func (d directory) splitName(typed string, shared bool) (domain string, levels []string) {
	if d.ns.Virtual {
		if before, after, ok := strings.Cut(typed, "!"); ok && (shared || strings.HasPrefix(after, "user.")) {
			domain, typed = before, after
		} else if before, after, _ := strings.CutLast(typed, "@"); after != "" {
			domain, typed = after, before
		}
	}

	switch domain = strings.ToLower(domain); {
	case strings.LastIndexByte(typed, '/') == 0:
		return domain, []string{typed[1:]}
	case strings.Contains(typed, "/"):
		return domain, strings.Split(typed, "/")
	case shared || strings.HasPrefix(strings.ToLower(typed), "user."):
		return domain, strings.Split(typed, ".")
	}
	return domain, []string{"user", typed}
}

func (d directory) encodeLevel(level string, isUser bool) (string, error) {
	if isUser {
		user, err := d.ns.Canonical(level)
		return string(user), err
	}
	if _, err := mbox.DecodeUTF7(level); err == nil { // it is written as in the map
		return level, nil
	}
	return mbox.EncodeUTF7(level)
}

// checkFree refuses a name that is in use, or whose use would keep a deleted user from being restored.
func (d directory) checkFree(name mbox.Name, reuse bool) error {
	if e, exists := d.Get(name); exists {
		return outcome.Refuse("%s already exists on %s", name, e.Location.Server())
	}
	if _, moving := d.MoveOf(name); moving {
		return outcome.Refuse("%s is part of an unfinished move: see murderctl move status", name)
	}
	if !name.IsInbox() {
		return nil
	}

	if left := d.subtree(name); len(left) > 0 {
		return outcome.Refuse("%s is left from an earlier user of that name, and may hold mail that is still needed: see %s", left[0], partialHelp)
	}
	if !reuse && d.hasDeletedCopy(name) {
		return outcome.Refuse("%s was deleted, and can still be restored with %s; for a different person, add --reuse-name",
			name, d.suggest("mailbox undelete", name))
	}
	return nil
}

func (d directory) hasDeletedCopy(name mbox.Name) bool {
	return slices.ContainsFunc(names.Deleted(d.View, d.ns, name), func(c names.Copy) bool { return c.Original == name })
}

// parentServer returns the backend of the nearest mailbox above a new one, or "" if there is none.
func (d directory) parentServer(name mbox.Name) (mbox.Server, error) {
	for parent, ok := name.Parent(); ok; parent, ok = parent.Parent() {
		if e, exists := d.Get(parent); exists {
			return e.Location.Server(), d.checkSettled(e)
		}
	}
	if owner, personal := d.ns.Owner(name); personal && !name.IsInbox() {
		return "", outcome.Refuse("%s would be a folder of %s, and there is no such user", name, owner)
	}
	return "", nil
}

// missingParents returns the levels above a shared mailbox, up to the nearest that exists. Cyrus would create them
// silently, and without their domain (imapd.c, cmd_create).
func (d directory) missingParents(name mbox.Name) (missing []mbox.Name) {
	for parent, ok := name.Parent(); ok && isShared(name); parent, ok = parent.Parent() {
		if _, exists := d.Get(parent); exists {
			break
		}
		missing = append(missing, parent)
	}
	return missing
}

// checkNamespace refuses to name mailboxes in a way that no frontend would find. A coordinator works without [namespace].
func (d directory) checkNamespace() error {
	differs := false
	for n := range d.Nodes {
		published, _ := url.ParseQuery(n.Addressing())    // what cannot be parsed is not compared
		if !published.Has("namespace.username_tolower") { // only nodes that serve users publish it
			continue
		}
		has := func(key, value string) bool { return hasSetting(published, "namespace."+key, value) }
		if has("virtdomains", strconv.FormatBool(d.ns.Virtual)) && has("username_tolower", strconv.FormatBool(!d.ns.KeepCase)) &&
			(!d.ns.Virtual || has("defaultdomain", d.ns.DefaultDomain)) {
			return nil
		}
		differs = true
	}

	if differs {
		return outcome.Refuse("this coordinator and the frontends differ in virtdomains, defaultdomain or username_tolower: " +
			"copy their [namespace] section to its configuration, and restart it")
	}
	return nil
}
