//go:build cyrus

package differential

import (
	"fmt"
	"slices"
	"strings"

	"murder/test/kit/seed"
)

const (
	phases        = 4
	stepsPerPhase = 80
	// nameLimit is the length of the longest internal name (mboxname.h, MAX_MAILBOX_NAME).
	nameLimit = 490
)

// commonFolders are few, so that their names are often reused and swapped.
var commonFolders = []string{"/a", "/b", "/c", "/d", "/a/a", "/b/a"}

var oddLevels = []string{"NIL", "why?", "a=b", "x]", "$x", "12", "a^b", "a@b", "DELETED", "#sieve", "#calendars", "a:b", " a", "a*", "&ZeVnLA-"}

var keywords = []string{`\Seen`, `\Seen`, `\Deleted`, `\Flagged \Draft`, `\Answered`, "$Junk", "$JUNK", "one two", "NIL", "nil", `\Expunged`,
	`\Recent`, "a]b", "a}", "12", "~", "a<0x1f>", "<1023*k>", "<1024*k>", "<97*k# >k", "<97*m# >m", "<40*n# >n", "$snoozed"}

var values = []string{`"one"`, `"two words"`, "NIL", `"NIL"`, `""`, `"\\Seen"`, `"%(a"`, `"{3}"`, "{{a|b}}", "{{<0xff>ä}}", "{{a<0x00>b}}",
	"{{<1024*v>}}", "{{<60000*v>}}", "{{x {5+}|}}"}

var messages = []string{
	"Subject: %d||text|",
	"Subject: %d||text|",
	"Date: Mon, 1 Jan 2001 10:00:00 +0000|Subject: old %d||text|",
	"Message-ID: <same@example.org>|Subject: thread||%d|",
	"References: <same@example.org>|Subject: Re: thread||%d|",
	"Subject: %d|",
	"Subject: <0xe4>%d||<0xff>|",
	"Subject: %d||<9000*x>|OK success|x {5+}|",
	"Subject: %d|<1200*X-#: y|>|text|",
	"Subject: %d|Content-Type: multipart/mixed; boundary=b||--b|Content-Type: message/rfc822||--b|",
}

var nightlyJobs = []string{"cyr_expire -E 3", "cyr_expire -E 3 -D 28 -X 28", "cyr_expire -E 0 -D 0 -X 0", "cyr_expire -E 3 -X 0 -t",
	"ipurge -f -d 300", "ctl_cyrusdb -c", "quota -f", "squatter", "tls_prune"}

// pairGenerator adds to the generator's commands those that are hard on replication.
type pairGenerator struct {
	*generator
	script  script
	dav     bool
	limited mailbox // by the latest quota
}

// generateScript depends only on the seed. An even one has a running replica, and an odd one a backlog in every second phase.
func generateScript(n uint64) script {
	r := seed.From(n)
	name := []string{"dot", "slash-domains", "slash-crossdomains"}[r.IntN(3)]
	g := &pairGenerator{generator: newGenerator(layouts[name], r), dav: r.IntN(2) == 0}
	backlog, mode := n%2 == 1, "require"
	if backlog {
		mode = "prefer"
	}
	g.add("config layout=%s sync=%s dav=%t delete=%s", name, mode, g.dav, g.oneOf("delayed", "delayed", "delayed", "immediate"))

	g.known = []mailbox{pick(g.generator, g.known[:2]...), g.inbox(), g.inbox()}
	for _, m := range g.known {
		g.imap(m.user(), "APPEND %v {{%s}}", m, g.message())
		for _, m.path = range []string{m.path + "/a", m.path + "/b"} {
			g.create(m)
		}
	}

	for phase := range phases {
		favourite, split := g.IntN(97), -1
		if backlog && phase%2 == 1 {
			g.add("stop-replica")
			split = g.IntN(stepsPerPhase)
		}
		for i := range stepsPerPhase {
			if i == split {
				g.add("split-log")
			}
			g.addStep(pick(g.generator, favourite, g.IntN(100), g.IntN(100)))
		}
		g.add("check")
	}
	return g.script
}

func (g *pairGenerator) add(format string, args ...any) {
	g.script = append(g.script, fmt.Sprintf(format, args...))
}

func (g *pairGenerator) oneOf(list ...string) string { return pick(g.generator, list...) }

func (g *pairGenerator) inbox() mailbox {
	user := g.oneOf(g.users()...)
	return mailbox{owner: user, domain: domainOf(user)}
}

// user returns someone who has all rights on m.
func (m mailbox) user() string {
	if m.owner == "" {
		return admin
	}
	return m.owner
}

// sibling returns a folder below the same top-level mailbox.
func (m mailbox) sibling(path string) mailbox {
	top, _, _ := strings.Cut(m.path, "/")
	m.path = top + path
	return m
}

// imap adds a command, in which each mailbox has the name that the user would type.
func (g *pairGenerator) imap(user, format string, args ...any) {
	for i, arg := range args {
		if m, ok := arg.(mailbox); ok {
			args[i] = `"` + g.nameFor(user, m) + `"`
		}
	}
	g.add("imap %s %s", user, fmt.Sprintf(format, args...))
}

func (g *pairGenerator) message() string { return fmt.Sprintf(g.oneOf(messages...), len(g.script)) }

func (g *pairGenerator) create(m mailbox) {
	g.imap(m.user(), "CREATE %v", m)
	if g.IntN(4) > 0 {
		g.imap(m.user(), "APPEND %v {{%s}}", m, g.message())
	}
	g.remember(m)
}

// remember, remove and rename guess Cyrus's result, so that most later commands find their mailbox.
func (g *pairGenerator) remember(m mailbox) {
	if g.isFree(m) {
		g.known = append(g.known, m)
		g.remember(mailbox{m.owner, m.domain, m.path[:strings.LastIndex(m.path, "/")]})
	}
}

func (g *pairGenerator) isFree(m mailbox) bool {
	valid := !strings.Contains(m.path, "!") && !strings.Contains(m.path, "&b") && m.length() <= nameLimit
	return valid && !m.isRoot() && !slices.Contains(g.known, m)
}

func (m mailbox) contains(other mailbox) bool {
	return m.owner == other.owner && strings.HasPrefix(other.path+"/", m.path+"/")
}

// length is that of the internal name.
func (m mailbox) length() int {
	if m.owner == "" {
		return len(expand(m.path))
	}
	return len("user." + m.owner + expand(m.path))
}

func (g *pairGenerator) remove(m mailbox) {
	deepestFirst := func(a, b mailbox) int { return len(b.path) - len(a.path) }
	for _, k := range slices.SortedStableFunc(slices.Values(g.known), deepestFirst) {
		if m.contains(k) {
			g.imap(m.user(), "DELETE %v", k)
		}
	}
	g.known = slices.DeleteFunc(g.known, m.contains)
}

func (g *pairGenerator) rename(user string, from, to mailbox) {
	g.imap(user, "RENAME %v %v", from, to)
	if !g.isFree(to) || from.contains(to) {
		return
	}
	for i, k := range g.known {
		if from.contains(k) {
			g.known[i] = mailbox{to.owner, to.domain, to.path + k.path[len(from.path):]}
		}
	}
}

// addStep takes a number below 100. Each phase has a favourite, because most faults need several steps of one kind.
func (g *pairGenerator) addStep(n int) {
	m := pick(g.generator, g.known...)
	switch {
	case n < 20:
		s := g.step()
		g.add("imap %s %s", s.user, s.command)
		if s.creates != (mailbox{}) && s.user == s.creates.user() {
			g.remember(s.creates)
		}
	case n < 26:
		_, to := g.envelope()
		g.add("deliver %s %s", strings.Join(to, ","), g.message())
	case n < 44:
		g.changeFolders(m)
	case n < 64:
		g.changeMessages(m)
	case n < 74:
		g.changeSettings(m)
	case n < 79:
		g.changeQuota(m)
	case n < 87 && m.owner != "":
		g.changeSieve(m)
	case n < 97 && m.owner != "" && g.dav:
		g.changeCollections(m.owner)
	case n >= 97:
		g.add("run %s %s", g.oneOf("backend", "replica"), g.oneOf(nightlyJobs...))
	}
}

// longName returns a folder whose internal name is near the limit, or would be after its deletion.
func (g *pairGenerator) longName(m mailbox) mailbox {
	used := m.sibling("/a/").length()
	return m.sibling(fmt.Sprintf("/a/<%d*x>", nameLimit-used-pick(g.generator, -1, 0, 1, 16, 17, 18, 30)))
}

func (g *pairGenerator) changeFolders(m mailbox) {
	user, other := m.user(), m.sibling(g.oneOf(commonFolders...))
	switch g.IntN(8) {
	case 0:
		other = g.longName(m)
	case 1:
		other = m.sibling("/" + g.oneOf(oddLevels...))
	}

	switch n := g.IntN(12); {
	case n < 2 || m.isRoot() && (m.owner == "" || n < 11):
		g.create(other)
	case n < 4:
		g.remove(m)
	case n < 5:
		g.remove(m)
		g.create(m)
	case n < 6:
		spare := m.sibling("/t")
		g.rename(user, m, spare)
		g.rename(user, other, m)
		g.rename(user, spare, other)
	case n < 7:
		g.rename(admin, m, pick(g.generator, g.known...).sibling("/c"))
	default:
		if slices.Contains(g.known, other) && !other.contains(m) {
			g.remove(other)
		}
		g.rename(user, m, other)
		if g.IntN(2) == 0 {
			g.create(m)
		}
	}
}

func (g *pairGenerator) changeMessages(m mailbox) {
	user := m.user()
	if g.IntN(6) == 0 { // whose seen state is not in the mailbox
		user = g.oneOf(g.users()...)
		g.imap(admin, "SETACL %v %s +lrswiten", m, user)
	}
	if g.IntN(3) == 0 {
		year := g.oneOf("2020", "2020", "2020", "1970", "2040", "2107", "9999")
		g.imap(user, `APPEND %v (%s) "01-Jan-%s 00:00:00 %s" {{%s}}`, m, g.oneOf(keywords...), year, g.oneOf("+0000", "+0100"), g.message())
		return
	}

	g.imap(user, "SELECT %v", m)
	set := g.oneOf("1", "*", "1:*")
	switch n := g.IntN(10); {
	case n < 4:
		g.imap(user, "STORE %s %s (%s)", set, g.oneOf("+FLAGS", "FLAGS", "FLAGS", "-FLAGS"), g.oneOf(keywords...))
	case n < 6:
		g.imap(user, "STORE %s ANNOTATION (%s (%s %s))", set, g.oneOf("/comment", "/altsubject"), g.oneOf("value.priv", "value.shared"), g.oneOf(values...))
	case n < 9:
		g.imap(user, "%s %s %v", g.oneOf("COPY", "MOVE"), set, pick(g.generator, m.sibling(""), m.sibling("/b"), pick(g.generator, g.known...)))
	default:
		g.imap(user, `STORE %s +FLAGS (\Deleted)`, set)
	}
	g.imap(user, "%s", g.oneOf("CLOSE", "UNSELECT"))
}

func (g *pairGenerator) changeSettings(m mailbox) {
	const vendor = "/shared/vendor/cmu/cyrus-imapd/"
	user := m.user()
	switch g.IntN(7) {
	case 0, 1:
		g.imap(user, "SETMETADATA %v (%s %s)", m, g.oneOf("/private/comment", "/shared/comment", "/private/vendor/x/<900*e>"), g.oneOf(values...))
	case 2:
		g.imap(user, `SETMETADATA "" (%s %s)`, g.oneOf("/private/comment", "/shared/comment", "/shared/admin"), g.oneOf(values...))
	case 3:
		g.imap(user, "SETMETADATA %v (/private/specialuse %s)", m, g.oneOf(`"\\Trash"`, `"\\Sent"`, `"\\Sent \\Junk"`, "NIL"))
	case 4:
		g.imap(user, "SETMETADATA %v (%s)", m, vendor+g.oneOf(`expire "30"`, `expire NIL`, `sharedseen "true"`, `sharedseen "false"`,
			`duplicatedeliver "true"`, `squat "true"`, `pop3showafter "01-Jan-1970 00:00:00 +0100"`))
	case 5:
		name := g.oneOf("<470*s>", "<490*s>", "<1100*s>", "a%b", `a\"b`, "a{1}", "a<0x09>b", "a//b", "a/", "a!b", g.oneOf(oddLevels...))
		g.imap(user, "%s %v", g.oneOf("SUBSCRIBE", "SUBSCRIBE", "UNSUBSCRIBE"), m.sibling("/"+name))
	default:
		g.imap(user, "SETACL %v %s %s", m, g.oneOf(user, "anyone", "NIL", `"a b"`, `"a<0x09>b"`, "-", `""`, "<200*u>", `"a%"`, "{{a|b}}"), g.oneOf(rights...))
	}
}

// changeQuota lifts the previous limit, which would refuse most commands. The resources' names are from before and after RFC 9208.
func (g *pairGenerator) changeQuota(m mailbox) {
	if g.limited != (mailbox{}) {
		g.imap(admin, "SETQUOTA %v (%s)", g.limited, g.oneOf("", "STORAGE 2000000000"))
	}
	g.limited = pick(g.generator, m, m.sibling(""))
	g.imap(admin, "SETQUOTA %v (%s)", g.limited, g.oneOf("STORAGE 0", "STORAGE 10", "STORAGE 99999999999",
		"MESSAGE 3", "X-NUM-FOLDERS 4", "MAILBOX 4", "X-ANNOTATION-STORAGE 1", "ANNOTATION-STORAGE 1"))
}

func (g *pairGenerator) changeSieve(m mailbox) {
	name := func() string {
		return "{{" + g.oneOf("a", "b", g.oneOf("NIL", "a b", " a", "Räder", "a.bc", "defaultbc", "..", "<240*s>", "<250*s>", "<900*s>", `a"b`)) + "}}"
	}
	action := g.oneOf("keep;", "keep;|# <20000*c>|", "keep; # <0xff>|", "keep;<0x0a>", "invalid",
		fmt.Sprintf("addflag %q;", g.oneOf(keywords...)),
		fmt.Sprintf("fileinto :create %q;", g.nameFor(m.owner, pick(g.generator, m, g.child(m), g.longName(m)))))

	switch n, first := g.IntN(8), name(); {
	case n < 4:
		g.add(`sieve %s PUTSCRIPT %s {{require ["fileinto", "mailbox", "imap4flags"]; %s}}`, m.owner, first, action)
		if n < 3 {
			g.add("sieve %s SETACTIVE %s", m.owner, first)
			g.add("deliver %s %s", m.owner, g.message())
		}
	case n < 5:
		g.add("sieve %s SETACTIVE %s", m.owner, g.oneOf(first, `""`))
	case n < 6:
		g.add("sieve %s DELETESCRIPT %s", m.owner, first)
	default:
		g.add("sieve %s RENAMESCRIPT %s %s", m.owner, first, name())
	}
}

func (g *pairGenerator) changeCollections(user string) {
	calendar := func() string {
		return "/dav/calendars/user/" + user + "/" + g.oneOf("Default", "Default", "a", "a", g.oneOf("b", "a.b", "a%20b", "<440*c>", "<460*c>")) + "/"
	}
	item := g.oneOf("a", "a", "b", g.oneOf("NIL", "a%22b", "%C3%A4", "<300*r>"))
	event, contact := calendar()+item+".ics", "/dav/addressbooks/user/"+user+"/Default/"+item+".vcf"
	uid := g.oneOf(item, item, "same")

	switch n := g.IntN(12); {
	case n < 2:
		g.add("http %s MKCALENDAR %s", user, calendar())
	case n < 6:
		g.add("http %s PUT %s BEGIN:VCALENDAR|VERSION:2.0|PRODID:t|BEGIN:VEVENT|UID:%s|DTSTAMP:20260101T100000Z|DTSTART:%s0102T100000Z|DURATION:PT1H|%s|END:VEVENT|END:VCALENDAR|",
			user, event, uid, g.oneOf("2026", "1960", "2100"),
			g.oneOf("SUMMARY:ä", "RRULE:FREQ=YEARLY", "SUMMARY:<3000*s>", "BEGIN:VALARM|ACTION:DISPLAY|DESCRIPTION:x|TRIGGER:-PT5M|END:VALARM"))
	case n < 7:
		g.add("http %s PUT %s BEGIN:VCARD|VERSION:3.0|UID:%s|N:Doe;Jo;;;|FN:Jo %d|END:VCARD|", user, contact, uid, len(g.script))
	case n < 9:
		g.add("http %s DELETE %s", user, g.oneOf(event, contact, calendar()))
	case n < 10:
		g.add("http %s MOVE %s %s", user, event, calendar()+"b.ics")
	case n < 11:
		g.add("http %s MOVE %s %s", user, calendar(), calendar())
	default:
		g.add(`http %s PROPPATCH %s <propertyupdate xmlns="DAV:"><set><prop>%s</prop></set></propertyupdate>`, user, calendar(),
			g.oneOf("<displayname>NIL</displayname>", "<displayname/>", `<Colour xmlns="urn:a%20b*">ä|</Colour>`))
	}
}
