package mailuser

import (
	"bufio"
	"crypto/sha256"
	"fmt"
	"maps"
	"net"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"time"

	"murder/test/kit/imapline"
)

// Picture is all that clients can learn about a user, as facts by name.
type Picture map[string]string

// growing marks a fact that a Load changes or adds.
const growing = "~"

// Differences lists what differs between two pictures. With loaded, it ignores what a Load has added in between.
func Differences(before, after Picture, loaded bool) (list []string) {
	keys := slices.AppendSeq(slices.Collect(maps.Keys(before)), maps.Keys(after))
	slices.Sort(keys)
	for _, key := range slices.Compact(keys) {
		_, existed := before[key]
		if loaded && strings.HasPrefix(key, growing) && (!existed || !strings.Contains(key, " UID ")) {
			continue
		}
		if before[key] != after[key] {
			list = append(list, fmt.Sprintf("%s: was %q, is %q", key, before[key], after[key]))
		}
	}
	return list
}

// Picture reads the user's state at a backend.
func (u User) Picture(at Backend) (Picture, error) {
	p := Picture{}
	err := u.session(at.IMAP, u.Name, func(s *session) {
		var names []string
		names, s.err = s.conn.List("*")
		for _, name := range names {
			if name == "INBOX" || strings.HasPrefix(name, "INBOX.") || u.Unix && !strings.HasPrefix(name, "Other Users") && !strings.HasPrefix(name, "Shared Folders") {
				u.readFolder(s, p, name, name == "INBOX" || name == u.Folder(LoadFolder))
			}
		}
		if !u.Basic {
			p["subscriptions"] = join(s.do(`LSUB "" *`))
			quota := join(s.do("GETQUOTAROOT INBOX"))
			p[growing+"quota usage"], p["quota limits"] = quota, quotaUsage.ReplaceAllString(quota, "$1")
		}
	})
	if err != nil || u.Basic {
		return p, err
	}
	if p["seen by "+u.reader()], err = u.Seen(at.IMAP, u.reader(), u.sharedName()); err != nil {
		return nil, err
	}
	err = u.session(at.IMAP, u.admin(), func(s *session) {
		local, domain := u.split()
		var deleted []string
		deleted, s.err = s.conn.List(u.path("DELETED/user/") + local + u.path("/*") + domain)
		if domain == "" { // the pattern also matches users of the same name in other domains
			deleted = slices.DeleteFunc(deleted, inDomain.MatchString)
		}
		p["deleted folders"] = join(deleted)
		records := join(s.do("SYNCGET FULLMAILBOX %s", imapline.Quote(u.Root()+"."+SharedFolder)))
		p["expunged messages"] = strconv.Itoa(strings.Count(records, `\Expunged`))
	})
	if err == nil && at.Sieve != "" {
		p["scripts"], err = u.sieve(at.Sieve, "LISTSCRIPTS", `GETSCRIPT "spare"`, `GETSCRIPT "in use"`)
	}
	return p, err
}

// Mailbox reads the state of one mailbox, such as a shared one, as the user sees it at a backend.
func (u User) Mailbox(addr, name string, loaded bool) (Picture, error) {
	p := Picture{}
	return p, u.session(addr, u.Name, func(s *session) { u.readFolder(s, p, name, loaded) })
}

// Seen returns the UIDs that a reader has seen in a mailbox.
func (u User) Seen(addr, reader, mailbox string) (uids string, err error) {
	err = u.session(addr, reader, func(s *session) {
		s.do("EXAMINE %s", imapline.Quote(mailbox))
		uids = join(s.do("UID SEARCH SEEN"))
	})
	return uids, err
}

var (
	quotaUsage = regexp.MustCompile(`([A-Z]) \d+`)
	fetchUID   = regexp.MustCompile(`UID (\d+)`)
	fetchFlags = regexp.MustCompile(`FLAGS \(([^)]*)\)`)
)

func join(lines []string) string {
	slices.Sort(lines)
	return strings.Join(lines, "\n")
}

func (u User) readFolder(s *session, p Picture, name string, grows bool) {
	q, key := imapline.Quote(name), name
	if grows {
		key = growing + name
	}
	listed := join(s.do(`LIST "" %s`, q))
	if strings.Contains(listed, `\Noselect`) || strings.Contains(listed, `\NonExistent`) {
		return
	}
	p[name+" UIDVALIDITY"] = join(s.do("STATUS %s (UIDVALIDITY)", q))
	status, items := "MESSAGES UIDNEXT UNSEEN", "UID FLAGS INTERNALDATE RFC822.SIZE"
	if !u.Basic {
		status, items = status+" HIGHESTMODSEQ", items+" MODSEQ EMAILID THREADID ANNOTATION (/comment (value.priv value.shared))"
		p[name+" ACL"] = join(s.do("GETACL %s", q))
		p[name+" annotations"] = join(s.do("GETMETADATA %s (/private/comment /shared/comment /private/specialuse)", q))
	}
	p[key+" status"] = join(s.do("STATUS %s (%s)", q, status))
	if slices.Contains(s.do("EXAMINE %s", q), "* 0 EXISTS") {
		return
	}
	for _, line := range s.do("UID FETCH 1:* (%s BODY.PEEK[])", items) {
		_, line, _ = strings.Cut(line, " FETCH ")
		line, body, _ := strings.Cut(line, "BODY[] ")
		if uid := fetchUID.FindStringSubmatch(line); uid != nil {
			line += fmt.Sprintf("%.8x", sha256.Sum256([]byte(body)))
			p[key+" UID "+uid[1]] = fetchFlags.ReplaceAllStringFunc(line, func(flags string) string {
				// The order of keywords depends on the server, and \Recent on the session.
				return join(slices.DeleteFunc(strings.Fields(flags[len("FLAGS ("):len(flags)-1]), func(f string) bool { return f == `\Recent` }))
			})
		}
	}
}

// sieve runs ManageSieve commands as the user, and returns the data in their responses.
func (u User) sieve(addr string, commands ...string) (string, error) {
	conn, err := net.DialTimeout("tcp", addr, imapline.Timeout)
	if err != nil {
		return "", err
	}
	defer conn.Close()
	conn.SetDeadline(time.Now().Add(patience))
	in, login := bufio.NewReader(conn), u.plain(u.Name)
	var data []string
	for i, command := range append([]string{"", fmt.Sprintf("AUTHENTICATE \"PLAIN\" {%d+}\r\n%s", len(login), login)}, append(commands, "LOGOUT")...) { // timsieved crashes without it
		if command != "" { // the greeting comes unasked
			fmt.Fprintf(conn, "%s\r\n", command)
		}
		for {
			line, err := in.ReadString('\n')
			if err != nil || strings.HasPrefix(line, "NO") || strings.HasPrefix(line, "BYE") {
				return "", fmt.Errorf("ManageSieve %.12s: %q, %v", command, line, fmt.Sprint(err))
			}
			if strings.HasPrefix(line, "OK") {
				break
			}
			if i > 1 {
				data = append(data, line)
			}
		}
	}
	return join(data), nil
}

// inDomain matches a deleted folder of a virtual domain: the time of its deletion, and the domain.
var inDomain = regexp.MustCompile(`[0-9A-F]{8}@[^@]+$`)
