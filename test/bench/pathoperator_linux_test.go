package bench

import (
	"context"
	"fmt"
	"io"
	"net/http"
	"net/url"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"time"

	"murder/internal/mbox"
	"murder/test/kit/lmtpline"
	"murder/test/kit/wait"
)

// What the small site has for operators to search. Cyrus would take too long to create this much.
const (
	mapOnlyUsers  = 2000 // with ten mailboxes each
	tracedRecords = 5000
)

// The last rows add many mailboxes to the backends, which would spoil the ratio between the sites for the others.
var operatorPaths = []path{
	command("status", "`murderctl status`", func(*pathSite) (string, string) { return "status", "leader" }),
	command("doctor", "`murderctl doctor`", func(*pathSite) (string, string) { return "doctor", "" }),
	command("user-status", "`murderctl user status`", func(s *pathSite) (string, string) { return "user status " + s.reader, s.backend.Server }),
	command("trace", "`murderctl trace` among 5,000 and 50,000 records", func(s *pathSite) (string, string) { return "trace " + s.traced(), s.collector }),
	command("mailbox-search", "`murderctl mailbox search`", func(s *pathSite) (string, string) { return "mailbox search " + s.reader[2:], s.reader }),
	command("mailbox-list", "`murderctl mailbox list --server` of the pair", func(s *pathSite) (string, string) {
		return "mailbox list --server " + s.backend.Server, "user." + strings.ReplaceAll(s.reader, ".", "^")
	}),

	page("overview", func(s *pathSite) (string, string) { return "/", "c1" }),
	page("backends", func(s *pathSite) (string, string) { return "/backends", s.other.Server }),
	page("search", func(*pathSite) (string, string) { return "/mailboxes?q=mar", "<mark>mar</mark>" }),
	page("user", func(s *pathSite) (string, string) { return "/user?name=" + s.reader, s.backend.Server }),
	page("trace", func(s *pathSite) (string, string) { return "/trace?id=" + s.traced(), s.collector }),
	page("quotas", func(*pathSite) (string, string) { return "/quotas", "Quota" }),
	page("sessions", func(*pathSite) (string, string) { return "/sessions", "Sessions" }),
	page("jobs", func(*pathSite) (string, string) { return "/jobs", "Jobs" }),
	page("events", func(*pathSite) (string, string) { return "/events?q=be1.rig.test", "is protected" }),

	{name: "move", title: "A user with 300 messages moves to the pair; Cyrus alone is XFER", writes: true, rounds: 3, sides: moveSides, run: moveUser},
	{name: "switchover", title: "Longest wait of a delivery during a switchover", rounds: 2, sides: murderAlone, run: switchPair},
	{name: "LIST-STATUS-2000", title: "LIST-STATUS of 2,000 folders", sides: hoarderIMAP, run: listHoarder},
	{name: "create-file", title: "`mailbox create --file`; Cyrus alone is one IMAP session", writes: true, rounds: 3, sides: adminSides, run: createFromFile},
}

func murderAlone(*pathSite) []side { return []side{{name: murderSide}} }

func adminSides(*pathSite) []side {
	return []side{{name: murderSide}, {cyrusSide, imapService.backend()}}
}

// largerMap adds users of the other backend to the map alone.
func largerMap(s *pathSite) []side {
	s.once("map", func() {
		c, err := dialMupdate(s.cluster.Addr("c1", "mupdate"))
		s.check(err)
		defer c.Close()

		at := mbox.At(mbox.Server(s.other.Server), "default")
		for users := range slices.Chunk(s.newNames(s.sized(mapOnlyUsers)), 100) {
			var writes []mbox.Write
			for _, user := range users {
				for _, folder := range append(s.newFolders(9), "") {
					name := strings.NewReplacer(".", "^", "/", ".").Replace(strings.TrimSuffix("user/"+user+"/"+folder, "/"))
					writes = append(writes, mbox.Write{Kind: mbox.Activate, Name: mbox.Name(name), Location: at, ACL: mbox.ACL(user + "\tlrswipkxtecdan\t")})
				}
			}
			errs, err := c.Batch(s.Context(), writes)
			for _, err := range append(errs, err) {
				s.check(err)
			}
		}
		s.check(c.Logout(s.Context())) // or the last record would count as unconfirmed
	})
	return murderAlone(s)
}

// traced returns the Message-ID of a delivery that is followed by many records of refused recipients.
func (s *pathSite) traced() string {
	const id = "wanted@example.org"

	s.once("traces", func() {
		c := s.openLMTP(side{murderSide, s.cluster.Addr("f1", "lmtp")})
		defer c.Close()
		c.deliver("Message-ID: <"+id+">\r\n"+message(), s.collector)

		for unknown := range slices.Chunk(s.newNames(s.sized(tracedRecords)), 100) {
			envelope := []string{"MAIL FROM:<" + s.word() + "@example.org>"}
			for _, user := range unknown {
				envelope = append(envelope, "RCPT TO:<"+user+">")
			}
			c.send(append(envelope, "RSET")...)
			c.reply("250")
			for range unknown {
				c.reply("550")
			}
			c.reply("250")
		}
	})
	return id
}

// command is a row for murderctl. ask returns its arguments, and a text that it must print.
func command(name, title string, ask func(*pathSite) (args, want string)) path {
	return path{name: name, title: title, sides: largerMap, run: func(s *pathSite, _ side, round int) time.Duration {
		args, want := ask(s)
		return s.timeOutput(round, want, func() string { return s.murderctl(strings.Fields(args)...) })
	}}
}

// page is a row for the console. ask returns its path, and a text that it must have.
func page(name string, ask func(*pathSite) (path, want string)) path {
	return path{name: "console-" + name, title: "Console: " + name, sides: consoleSide, run: func(s *pathSite, at side, round int) time.Duration {
		path, want := ask(s)
		return s.timeOutput(round, want, func() string { return s.getPage(at.addr + path) })
	}}
}

// timeOutput lets the warm-up round wait until a node has indexed the map.
func (s *pathSite) timeOutput(round int, want string, get func() string) time.Duration {
	var output string
	if round == 0 {
		wait.Until(s, 20*time.Second, want, func() bool { return strings.Contains(get(), want) })
	}

	took := timed(func() { output = get() })
	if !strings.Contains(output, want) {
		s.Fatalf("no %q in %.2000s", want, output)
	}
	return took
}

func consoleSide(s *pathSite) []side {
	largerMap(s)

	var link struct{ URL string }
	s.check(s.cluster.MurderctlJSON(s.Context(), "c1", &link, "console"))
	base, token, _ := strings.Cut(link.URL, "/login?token=")
	client := &http.Client{CheckRedirect: func(*http.Request, []*http.Request) error { return http.ErrUseLastResponse }}
	login, err := client.PostForm(base+"/login", url.Values{"token": {token}})
	s.check(err)
	defer login.Body.Close()
	s.cookies = login.Cookies()
	return []side{{murderSide, base}}
}

func (s *pathSite) getPage(address string) string {
	req, err := http.NewRequestWithContext(s.Context(), http.MethodGet, address, nil)
	s.check(err)
	for _, cookie := range s.cookies {
		req.AddCookie(cookie)
	}

	res, err := http.DefaultClient.Do(req)
	s.check(err)
	defer res.Body.Close()
	body, err := io.ReadAll(res.Body)
	s.check(err)
	if res.StatusCode != http.StatusOK {
		s.Fatalf("%s: %s", address, res.Status)
	}
	return string(body)
}

// The first move on a route also moves a probe user, and lists both backends.
func moveSides(s *pathSite) []side {
	sides := adminSides(s)
	moveUser(s, sides[0], 0)
	return sides
}

func moveUser(s *pathSite, at side, _ int) time.Duration {
	const messages = 300

	user := s.newNames(1)[0]
	s.asUser(s.other, admin, "CREATE user/"+user)
	s.fillUser(s.other, user, 10, messages, 0)

	took := timed(func() {
		if at.name == murderSide {
			s.murderctl("move", "user", user, "--to", s.backend.Server, "--rate", "100GB/s", "--by-day", "--yes")
		} else {
			s.asUser(s.other, admin, "XFER user/"+user+" "+s.backend.Server)
		}
	})
	s.asUser(s.backend, user, "EXAMINE INBOX", fmt.Sprintf("FETCH %d (UID)", messages))
	return took
}

// switchPair needs an even number of rounds, so that the peers find the users where they were.
func switchPair(s *pathSite, _ side, _ int) (longest time.Duration) {
	s.awaitProtected()
	from := s.pair().Backend
	c, err := lmtpline.Dial(s.cluster.Addr("f1", "lmtp"))
	s.check(err)
	defer c.Close()

	ctx, stop := context.WithCancel(s.Context())
	var switching sync.WaitGroup
	var failed error
	switching.Go(func() {
		defer stop()
		_, failed = s.cluster.Murderctl(ctx, "c1", "backend", "switch-over", from, "--yes")
	})
	for ; ctx.Err() == nil; time.Sleep(20 * time.Millisecond) {
		send := deliver(s.newLetter(), s.pick(s.pairUsers()))
		longest = max(longest, timed(func() { s.check(send(c, 0)) }))
	}
	switching.Wait()
	s.check(failed)
	s.barrier = nil // its backend has changed

	s.awaitProtected()
	if s.pair().Backend == from {
		s.Fatalf("%s is still active", from)
	}
	return longest
}

func createFromFile(s *pathSite, at side, _ int) (took time.Duration) {
	users := s.newNames(s.sized(*pathCreated) / 10)
	file := filepath.Join(s.dir, "new-users")
	s.check(os.WriteFile(file, []byte(strings.Join(users, "\n")+"\n"), 0o600))

	took = timed(func() {
		if at.name == murderSide {
			s.murderctl("mailbox", "create", "--file", file, "--backend", s.backend.Server, "--yes")
			return
		}
		c := s.login(at, admin)
		defer c.Close()
		for _, user := range users {
			c.do("CREATE user/" + user)
		}
	})

	var checks []string
	for _, user := range users {
		checks = append(checks, "GETACL user/"+user)
	}
	s.asUser(s.backend, admin, checks...)
	return took
}
