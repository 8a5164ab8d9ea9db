//go:build cyrus

package differential

import (
	"fmt"
	"math/rand/v2"
	"slices"
	"strings"
)

// levels are names for one level of the hierarchy. Some are invalid in some layouts.
var levels = []string{"a", "a", "b", "a b", "a-b", "a.b", "A", "Urgent!", "x!y", "R&AOQ-der", "R&-D", "#1", "(z)", "q+r", "inbox", "INBOX", "user", "it's", "a&b", "~t", "[x]"}

var rights = []string{"l", "lr", "lrs", "lrsp", "p", "r", "lrswipkxtea", "lrswipkxtea", "+k", "+p", "-l", "+a", "lrcd", `""`}

// mailbox is a mailbox that commands refer to. It need not exist.
type mailbox struct {
	owner  string // "" for a shared one
	domain string // with "@"; "" for the default domain
	path   string // with "/"; below the INBOX if there is an owner
}

// generator produces commands that mostly concern existing mailboxes.
type generator struct {
	layout
	*rand.Rand
	known []mailbox
}

func newGenerator(l layout, r *rand.Rand) *generator {
	g := &generator{layout: l, Rand: r, known: []mailbox{{path: "board"}, {path: "wall"}}}
	for _, user := range l.users() {
		g.known = append(g.known, mailbox{owner: user, domain: domainOf(user)})
	}
	if l.virtual {
		g.known = append(g.known, mailbox{domain: "@example.net", path: "board"})
	}
	return g
}

func domainOf(user string) string {
	if i := strings.IndexByte(user, '@'); i >= 0 {
		return user[i:]
	}
	return ""
}

func pick[T any](g *generator, list ...T) T { return list[g.IntN(len(list))] }

func (g *generator) child(m mailbox) mailbox {
	if g.rev2 && g.IntN(3) == 0 {
		m.path += "/" + pick(g, "Räder", "Ra\u0308der", "日本")
		return m
	}
	m.path += "/" + pick(g, levels...)
	return m
}

func (m mailbox) isRoot() bool { return !strings.Contains(m.path, "/") }

// nameFor returns the name that a user would type for m.
func (g *generator) nameFor(user string, m mailbox) string {
	local := strings.TrimSuffix(m.owner, m.domain)
	domain := ""
	if g.options["crossdomains"] != "" {
		domain = m.domain
		if domain == "" {
			domain = "@rig.test"
		}
	}
	switch {
	case user == admin && m.owner == "":
		return g.name(m.path) + m.domain
	case user == admin:
		return g.adminName(m.owner, m.path)
	case m.owner == user && g.unix && m.path != "":
		return m.path[1:]
	case m.owner == user:
		return g.name("INBOX" + m.path)
	case m.owner == "" && g.unix:
		top, _, _ := strings.Cut(m.path, "/")
		return "Shared Folders/" + top + domain + m.path[len(top):]
	case m.owner == "":
		return g.name(m.path)
	case g.unix:
		return "Other Users/" + local + domain + m.path
	}
	return g.name("user/" + local + domain + m.path)
}

// step is one IMAP command.
type step struct {
	user, command string
	changes       bool    // if the results differ, the two sides no longer have the same state
	creates       mailbox // if it succeeds
}

func (g *generator) step() step {
	m := pick(g, g.known...)
	if g.IntN(15) == 0 {
		m = g.child(m)
	}
	user := pick(g, admin, m.owner, m.owner, "")
	if user == "" {
		user = pick(g, append(g.users(), admin)...)
	}
	name := g.nameFor(user, m)
	change := func(format string, args ...any) step {
		return step{user: user, command: fmt.Sprintf(format, args...), changes: true}
	}
	read := func(format string, args ...any) step { return step{user: user, command: fmt.Sprintf(format, args...)} }
	identifier := pick(g, append(g.users(), "anyone", "anyone", "group:news", "group:games", "-group:news", "-games", admin)...)
	entry := pick(g, "/private/comment", "/shared/comment")
	switch n := g.IntN(100); {
	case n < 14:
		child := g.child(m)
		s := change("CREATE %q", g.nameFor(user, child))
		s.creates = child
		return s
	case n < 17 && !m.isRoot():
		return change("DELETE %q", name)
	case n < 22 && !m.isRoot():
		parents := slices.DeleteFunc(slices.Clone(g.known), func(p mailbox) bool { return p.owner != m.owner || p.domain != m.domain })
		to := g.child(pick(g, parents...))
		s := change("RENAME %q %q", name, g.nameFor(user, to))
		s.creates = to
		return s
	case n < 36:
		return change("SETACL %q %q %s", name, identifier, pick(g, rights...))
	case n < 38:
		return change("DELETEACL %q %q", name, identifier)
	case n < 44:
		return change("%s %q", pick(g, "SUBSCRIBE", "SUBSCRIBE", "UNSUBSCRIBE"), name)
	case n < 46:
		return change("SETQUOTA %q (STORAGE %d)", name, 5000+g.IntN(5000))
	case n < 51 && m.owner != "": // Cyrus 3.6.1 can fail an assertion on a shared mailbox
		return change("SETMETADATA %q (%s %s)", pick(g, name, name, ""), entry, pick(g, `"one"`, `"two words"`, "NIL"))
	case n < 56:
		return read("GETMETADATA %q %s", pick(g, name, name, ""), entry)
	case n < 70:
		return read("%s %q", pick(g, "GETACL", "MYRIGHTS", "MYRIGHTS", "GETQUOTAROOT", "GETQUOTA"), name)
	case n < 72:
		return read("LISTRIGHTS %q %q", name, pick(g, append(g.users(), "anyone")...))
	case n < 78:
		return read("STATUS %q (MESSAGES)", name)
	}
	pattern := pick(g, "*", "*", "%", g.name("%/%"), name, name+"*", name+g.name("/%"))
	return read(pick(g, `LIST "" %q`, `LIST "" %q`, `LSUB "" %q`, `LIST (SUBSCRIBED) "" %q`, `LIST "" %q RETURN (SUBSCRIBED CHILDREN)`), pattern)
}

// envelope returns the argument of MAIL FROM, and recipients.
func (g *generator) envelope() (from string, recipients []string) {
	from = pick(g, "<>", "<a@example.org>", `<"jörg"@example.com>`, `<"a b"@example.com>`, `<a\,b@example.com>`)
	if g.IntN(3) > 0 {
		from += " AUTH=" + pick(g, g.users()...)
	}
	for range 1 + g.IntN(3) {
		m := pick(g, g.known...)
		detail := strings.TrimPrefix(m.path, "/")
		if strings.ContainsAny(detail, " ()[]&ä\u0308日") { // not in an address
			detail = "none"
		}
		to := strings.TrimSuffix(m.owner, m.domain)
		to = pick(g, to, to, to, strings.ToUpper(to), to+"x")
		if detail != "" {
			to += "+" + g.name(detail+pick(g, "", "", "/"))
		}
		recipients = append(recipients, to+m.domain)
	}
	return from, recipients
}
