//go:build cyrus

package cyrus

import (
	"encoding/json"
	"fmt"
	"regexp"
	"slices"
	"strings"
	"testing"

	operator "murder/cluster/admin"
	"murder/test/kit/dialogue"
	"murder/test/kit/harness"
	"murder/test/kit/loopback"
)

var (
	subjects    = regexp.MustCompile(`message \d+`)
	dottedNames = regexp.MustCompile(`\buser\.\S+`)
)

// newName is the servername that be1 gets in some accidents. The frontend reaches it under both.
const newName = "be1-new.rig.test"

// site is where one accident happens: one coordinator, one frontend, u1 to u3 on be1 and u4 on be2, each with two folders
// of three messages.
type site struct {
	*murder
	t        *testing.T
	be1, be2 *Node
	users    []string
	messages map[string]bool // subjects of all messages that must still exist
	sent     int
	bounced  int
	rounds   bool // the coordinator reconciles the map
}

// cost is what an accident has done.
type cost struct {
	wiped    int // messages that no backend has any more
	bounced  int // deliveries refused permanently
	hidden   int // folders that a backend has, and their owner cannot select
	deferred int // users whose mail still waits at the end
}

func newSite(t *testing.T, o Options, autocreate, rounds bool) *site {
	Require(t)
	net, err := loopback.Claim()
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { net.Release() })
	o.Net, o.Users = net, []string{"u1", "u2", "u3", "u4", "u5"}
	o.Conf = map[string][]string{"be3": {"client_bind: yes", "client_bind_name: " + net.Host(13)}} // the clone
	defaults(&o)
	args, err := ClusterArgs(o)
	if err != nil {
		t.Fatal(err)
	}
	args = append(args, "--set", fmt.Sprint("imap.autocreate=", autocreate), "--backend",
		fmt.Sprintf("%s=%s,imap=%d,lmtp=%d,pop3=%d,sieve=%d", newName, net.Host(11), IMAPPort, LMTPPort, POP3Port, SievePort))
	if args = append(args, withRounds...); !rounds {
		args = append(args, "--set", `move.authname=""`)
	}
	c := harness.Start(t, harness.Options{Net: net, Coordinators: 1, Frontends: 1, Args: args})
	m := &murder{cluster: c, nodes: []string{c.Addr("c1", "mupdate")}, imap: c.Addr("f1", "imap"), lmtp: c.Addr("f1", "lmtp"),
		relays: map[string]*dialogue.Relay{}}
	o.Mupdate, o.MupdateOf = m.nodes[0], map[string]string{}
	for i, name := range []string{"be1", "be2"} {
		relay, err := dialogue.Listen(net.Host(61+i)+":0", o.Mupdate)
		if err != nil {
			t.Fatal(err)
		}
		t.Cleanup(relay.Close)
		m.relays[name], o.MupdateOf[name] = relay, relay.Addr()
	}
	m.Rig = Start(t, o)
	s := &site{murder: m, t: t, be1: m.Node("be1"), be2: m.Node("be2"), messages: map[string]bool{}, rounds: rounds}
	s.awaitComplete(t)
	s.awaitBackends(t)
	for _, user := range []string{"u1", "u2", "u3"} {
		s.addUser(user, s.be1)
	}
	s.addUser("u4", s.be2)
	return s
}

func (s *site) must(err error) {
	s.t.Helper()
	if err != nil {
		s.t.Fatal(err)
	}
}

// admin runs commands on a backend as its administrator.
func (s *site) admin(n *Node, commands ...string) {
	s.t.Helper()
	c := signOn(s.t, n, s.Admin())
	defer c.Close()
	for _, command := range commands {
		if s.options.Unix {
			command = dottedNames.ReplaceAllStringFunc(command, func(name string) string { return strings.ReplaceAll(name, ".", "/") })
		}
		ok(s.t, c, "%s", command)
	}
}

// work is what users call their second folder.
func (s *site) work() string {
	if s.options.Unix {
		return "work"
	}
	return "INBOX.work"
}

// report makes a backend's mailboxes known, as an operator would: by a push, or by a round at a site without pushes.
func (s *site) report(n *Node) {
	s.t.Helper()
	if s.options.NoPush {
		s.round(s.t, n)
	} else {
		s.push(s.t, n)
	}
}

func (s *site) subject() string {
	s.sent++
	return fmt.Sprint("message ", s.sent)
}

func (s *site) addUser(user string, n *Node) {
	s.t.Helper()
	s.admin(n, "CREATE user."+user, "CREATE user."+user+".work")
	c := signOn(s.t, n, user)
	defer c.Close()
	for _, folder := range slices.Repeat([]string{"INBOX", s.work()}, 3) {
		subject := s.subject()
		s.must(c.Append(folder, "Subject: "+subject+"\r\n\r\nhello\r\n"))
		s.messages[subject] = true
	}
	s.users = append(s.users, user)
}

// mail sends one message to each of users, or to everybody, and returns those whose message was deferred.
func (s *site) mail(users ...string) (deferred []string) {
	s.t.Helper()
	if users == nil {
		users = s.users
	}
	for _, user := range users {
		subject := s.subject()
		switch r := s.deliver(s.t, user, subject); r.Code / 100 {
		case 2:
			s.messages[subject] = true
		case 4:
			deferred = append(deferred, user)
		default:
			s.t.Logf("mail for %s: %s", user, r)
			s.bounced++
		}
	}
	return deferred
}

// reboot kills a backend, changes it and starts it. It pushes as it starts, unless the site has NoPush.
func (s *site) reboot(n *Node, change func() error) {
	s.t.Helper()
	n.Kill()
	s.must(change())
	s.must(n.Start())
}

func (s *site) snapshot(n *Node, parts []string) Volume {
	s.t.Helper()
	v, err := n.Snapshot(parts)
	s.must(err)
	return v
}

// unmount reboots a backend without some of its data, and returns the repair.
func (s *site) unmount(n *Node, parts []string) (repair func()) {
	s.t.Helper()
	v := s.snapshot(n, parts)
	s.reboot(n, func() error { return n.Erase(parts) })
	return func() { s.reboot(n, func() error { return n.Mount(v) }) }
}

// clone starts be3 with a snapshot and the servername of be1. Frontends go on using be1.
func (s *site) clone(v Volume) *Node {
	s.t.Helper()
	be3 := s.Node("be3")
	s.reboot(be3, func() error {
		s.must(be3.Mount(v))
		return be3.Rename(s.be1.Server)
	})
	return be3
}

func (s *site) pushAllTwice() {
	s.t.Helper()
	for _, n := range []*Node{s.be1, s.be2, s.be1, s.be2} {
		if !s.options.NoPush {
			s.push(s.t, n)
		}
	}
}

// murderctl runs a command at the coordinator, and fails the test unless it succeeds as wanted.
func (s *site) murderctl(succeeds bool, args ...string) {
	s.t.Helper()
	if out, err := s.cluster.Murderctl(s.t.Context(), "c1", args...); (err == nil) != succeeds {
		s.t.Fatalf("murderctl %q: %v\n%s", args, err, out)
	}
}

// diagnosis waits until doctor has exactly the findings about mailboxes that are wanted, each as "kind subject".
func (s *site) diagnosis(want ...string) {
	s.t.Helper()
	slices.Sort(want)
	eventually(s.t, func() error {
		out, _ := s.cluster.Murderctl(s.t.Context(), "c1", "doctor", "-o", "json") // exits 1: there is one coordinator
		var all []operator.Finding
		if err := json.Unmarshal(out, &all); err != nil {
			return fmt.Errorf("murderctl doctor: %w in %q", err, out)
		}
		var got []string
		for _, f := range all {
			if slices.Contains([]string{"missing", "removed", "leftover", "clone", "conflict", "transfer", "incomplete"}, f.Kind) && f.Next != "" {
				got = append(got, f.Kind+" "+strings.TrimSuffix(f.Subject, ".rig.test"))
			}
		}
		if slices.Sort(got); !slices.Equal(got, want) {
			return fmt.Errorf("doctor finds %q, want %q:\n%s", got, want, out)
		}
		return nil
	})
}

// stored asks be1 and be2 themselves for the subjects of all messages, and for each user's folders.
func (s *site) stored() (messages map[string]bool, folders map[string][]string) {
	s.t.Helper()
	messages, folders = map[string]bool{}, map[string][]string{}
	for _, n := range []*Node{s.be1, s.be2} {
		for _, user := range s.users {
			c := signOn(s.t, n, user)
			names, err := c.List(map[bool]string{false: "INBOX*", true: "*"}[s.options.Unix])
			s.must(err)
			for _, name := range names {
				if strings.HasPrefix(name, "Other Users") {
					continue
				}
				if !slices.Contains(folders[user], name) {
					folders[user] = append(folders[user], name)
				}
				if contains(ok(s.t, c, "EXAMINE %q", name).Lines, "* 0 EXISTS") {
					continue
				}
				text := strings.Join(ok(s.t, c, "FETCH 1:* (BODY.PEEK[HEADER.FIELDS (SUBJECT)])").Lines, "\n")
				for _, subject := range subjects.FindAllString(text, -1) {
					messages[subject] = true
				}
			}
			c.Close()
		}
	}
	return messages, folders
}

// hidden counts the folders that their owners cannot select through the frontend.
func (s *site) hidden(folders map[string][]string) (count int) {
	s.t.Helper()
	for user, names := range folders {
		c := s.login(s.t, user)
		for _, name := range names {
			r, err := c.Do("EXAMINE %q", name)
			if s.must(err); r.Status != "OK" {
				count++
			}
		}
		c.Close()
	}
	return count
}

// wantCost sends everybody a last message and compares the cost. What is hidden or deferred gets time to recover.
func (s *site) wantCost(want cost) {
	s.t.Helper()
	waiting := s.mail()
	eventually(s.t, func() error {
		if len(waiting) > want.deferred {
			if waiting = s.mail(waiting...); len(waiting) > want.deferred {
				return fmt.Errorf("mail for %q is deferred", waiting)
			}
		}
		return nil
	})
	messages, folders := s.stored()
	got := cost{bounced: s.bounced, deferred: len(waiting)}
	for subject := range s.messages {
		if !messages[subject] {
			got.wiped++
		}
	}
	eventually(s.t, func() error {
		if got.hidden = s.hidden(folders); got.hidden > want.hidden {
			return fmt.Errorf("cost %+v, want %+v", got, want)
		}
		return nil
	})
	if got != want {
		s.t.Errorf("cost %+v, want %+v", got, want)
	}
}
