//go:build cyrus

package migration

import (
	"context"
	"encoding/base64"
	"errors"
	"fmt"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"murder/test/cyrus"
	"murder/test/kit/dialogue"
	"murder/test/kit/imapline"
)

// questions are what a mail client asks when it starts.
var questions = []string{
	"CAPABILITY", `ID ("name" "test")`, "NAMESPACE", `LIST "" "*"`, `LSUB "" "*"`, `LIST (SUBSCRIBED) "" "*"`, "GETQUOTAROOT INBOX", "MYRIGHTS INBOX", "GETACL INBOX",
	"STATUS INBOX (MESSAGES UNSEEN UIDNEXT UIDVALIDITY HIGHESTMODSEQ)", "STATUS INBOX.kept (MESSAGES UNSEEN UIDNEXT UIDVALIDITY HIGHESTMODSEQ)",
	"EXAMINE INBOX", "UID FETCH 1:* (FLAGS RFC822.SIZE INTERNALDATE)", "UID SEARCH UNSEEN", "EXAMINE INBOX.kept", "UID FETCH 1:* (FLAGS RFC822.SIZE INTERNALDATE)",
}

// expected are the questions to which our frontend may answer otherwise than Cyrus's: what it can, what it is, and that it
// says of a folder in LSUB whether it has children.
var expected = []string{"CAPABILITY", "ID", "LSUB"}

// Nine users ask at every frontend before, during and after the move, while others work. No answer changes that would let a
// mail client load a mailbox anew: names, subscriptions, UIDVALIDITY, UIDs, flags.
func TestAnswersStayTheSame(t *testing.T) {
	whole(t)
	s := prepare(t, Options{})
	var quiet []string
	for i := range 9 {
		quiet = append(quiet, fmt.Sprintf("quiet%d", i))
		s.furnish(s.Backends()[i%len(s.Backends())], quiet[i])
	}
	before, count := map[string]string{}, 0
	ask := func(when string, at ...frontend) {
		t.Helper()
		for _, f := range at {
			for _, u := range quiet {
				for i, answer := range s.answers(f, u) {
					key := fmt.Sprintf("%s: %d %s", u, i, questions[i])
					verb, _, _ := strings.Cut(questions[i], " ")
					count++
					if known, asked := before[key]; !asked {
						before[key] = answer
					} else if answer != known && !(f.name == "f1" && slices.Contains(expected, verb)) {
						t.Errorf("%s, at %s, %s\nwas %s\nis  %s", when, f.name, key, known, answer)
					}
				}
			}
		}
	}
	all := s.theirs()
	for _, u := range quiet { // Cyrus: a frontend hears of names up to five seconds late
		_ = eventually(func() error { // if it never does, the answers below say so
			if !slices.Equal(s.answers(all[0], u), s.answers(all[1], u)) {
				return errors.New("not yet")
			}
			return nil
		})
	}
	ask("before", all...)
	s.follow()
	s.lead(true)
	s.Load = s.Begin(s.ours())
	everywhere := append(s.theirs(), s.ours())
	s.goOn()
	ask("while old decides", everywhere...)
	s.migrate("takeover")
	s.goOn()
	ask("while ours decides", everywhere...)
	s.migrate("rollback")
	s.goOn()
	ask("after a rollback", everywhere...)
	s.migrate("takeover")
	s.judge()
	s.migrate("finalize")
	ask("afterwards", s.ours())
	t.Logf("%d answers to %d users were compared", count, len(quiet))
}

// furnish makes a user with folders, mail, flags, a subscription, a quota, and a folder that another may read.
func (s *story) furnish(n *cyrus.Node, user string) {
	s.t.Helper()
	s.create(n, "user."+user, "user."+user+".kept", "user."+user+".kept.deeper", "user."+user+".shared")
	f := s.theirs()[0]
	for i := range 3 {
		if err := eventually(func() error { // the frontend hears of the user later
			reply, err := send(f.lmtp, fmt.Sprintf("%s-%d", user, i), user)
			if err == nil && reply.Code != 250 {
				err = errors.New(reply.String())
			}
			return err
		}); err != nil {
			s.t.Fatal(err)
		}
	}
	admin, err := n.IMAP(s.Admin())
	if err != nil {
		s.t.Fatal(err)
	}
	defer admin.Close()
	c, err := s.inPlaceOf(f, user)
	if err != nil {
		s.t.Fatal(err)
	}
	defer c.Close()
	for _, step := range []struct {
		*imapline.Conn
		command string
	}{
		{admin, "SETQUOTA user." + user + " (STORAGE 10000)"}, {admin, "SETACL user." + user + ".shared u1 lrs"},
		{c, "SUBSCRIBE INBOX"}, {c, "SUBSCRIBE INBOX.kept"}, {c, "SELECT INBOX"}, {c, `STORE 1 +FLAGS (\Seen \Flagged)`}, {c, "COPY 1:2 INBOX.kept"}, {c, "UNSELECT"},
	} {
		if _, err := step.OK("%s", step.command); err != nil {
			s.t.Fatalf("%s: %v", user, err)
		}
	}
}

// inPlaceOf signs the administrator on as a user (RFC 4616), for whom there need be no password.
func (s *story) inPlaceOf(f frontend, user string) (*imapline.Conn, error) {
	c, err := imapline.Dial(f.imap)
	if err != nil {
		return nil, err
	}
	plain := base64.StdEncoding.EncodeToString([]byte(user + "\x00" + s.Admin() + "\x00" + s.Password()))
	if _, err := c.OK("AUTHENTICATE PLAIN %s", plain); err != nil {
		c.Close()
		return nil, err
	}
	return c, nil
}

// sorted puts the attributes of a LIST into one order: they are a set (RFC 9051 section 7.3.1).
func sorted(line string) string {
	attributes, rest, _ := strings.Cut(strings.TrimPrefix(line, "* LIST ("), ")")
	if !strings.HasPrefix(line, "* LIST (") {
		return line
	}
	list := strings.Fields(attributes)
	slices.Sort(list)
	return "* LIST (" + strings.Join(list, " ") + ")" + rest
}

// answers are the untagged lines to each question.
func (s *story) answers(f frontend, user string) (all []string) {
	s.t.Helper()
	var c *imapline.Conn
	if err := eventually(func() (err error) {
		c, err = s.inPlaceOf(f, user)
		return err
	}); err != nil {
		s.t.Fatalf("%s at %s: %v", user, f.name, err)
	}
	defer c.Close()
	for _, q := range questions {
		reply, err := c.Do("%s", q)
		if err != nil {
			s.t.Fatalf("%s at %s, %s: %v", user, f.name, q, err)
		}
		for i, line := range reply.Lines {
			reply.Lines[i] = sorted(line)
		}
		all = append(all, reply.Status+" "+strings.Join(reply.Lines, "\n    "))
	}
	return all
}

// A mail client stays in IDLE through the whole move, behind a balancer that takes one frontend after the other out. It is
// cut once at most, when the frontend that it is at goes, and hears in every phase of the mail that others bring.
func TestIdleThroughTheMove(t *testing.T) {
	whole(t)
	s := prepare(t, Options{})
	fe1, fe2 := s.Frontends()[0], s.Frontends()[1]
	balancer, err := dialogue.Listen("127.0.0.1:0", fe1.Addr(cyrus.IMAPPort))
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(balancer.Close)
	idle := s.idle(balancer.Addr(), readers[0])
	news := func(when string) {
		t.Helper()
		before := idle.news.Load()
		if err := eventually(func() error {
			if idle.news.Load() == before {
				return errors.New("no news")
			}
			return nil
		}); err != nil {
			t.Errorf("%s the client hears of no new mail: %v", when, err)
		}
	}
	s.follow()
	s.lead(true)
	s.Load = s.Begin(s.ours())
	s.goOn()
	news("while old decides")
	s.migrate("takeover")
	s.goOn()
	news("while ours decides")
	s.turnFrontend(fe2)
	balancer.Lead(fe2.Addr(cyrus.IMAPPort)) // fe1 is drained: only who is there stays
	s.turnFrontend(fe1)
	news("while the frontends follow ours")
	s.judge()
	s.migrate("finalize")
	s.Old.Kill()
	s.Load = s.Begin(s.ours())
	s.goOn()
	news("after the end")
	balancer.Lead(s.ours().imap) // ours takes the place of Cyrus's frontends
	if err := errors.Join(fe1.Stop(), fe2.Stop()); err != nil {
		t.Error(err)
	}
	s.goOn()
	news("at our frontend")
	if n := idle.connects.Load(); n > 2 {
		t.Errorf("the client has connected %d times", n)
	} else {
		t.Logf("the client has connected %d times", n)
	}
	s.judgeAlone()
}

// idler is a mail client that waits for news, and connects again when it is cut.
type idler struct{ connects, waits, news atomic.Int64 }

func (s *story) idle(addr, user string) *idler {
	i := &idler{}
	var waits sync.WaitGroup
	ctx, stop := context.WithCancel(context.Background())
	s.t.Cleanup(func() { stop(); waits.Wait() })
	waits.Go(func() {
		for ctx.Err() == nil {
			i.connects.Add(1)
			if err := i.wait(ctx, addr, user, s.Password()); ctx.Err() == nil {
				s.t.Logf("the client in IDLE is cut: %v", err)
				time.Sleep(queueEvery)
			}
		}
	})
	if err := eventually(func() error {
		if i.waits.Load() == 0 {
			return errors.New("it does not wait yet")
		}
		return nil
	}); err != nil {
		s.t.Fatal(err)
	}
	return i
}

// wait is one connection.
func (i *idler) wait(ctx context.Context, addr, user, password string) error {
	c, err := imapline.Login(addr, user, password)
	if err != nil {
		return err
	}
	defer context.AfterFunc(ctx, func() { c.Close() })()
	defer c.Close()
	if _, err := c.OK("SELECT INBOX"); err != nil {
		return err
	}
	if _, err := c.Send("IDLE"); err != nil {
		return err
	}
	i.waits.Add(1)
	for {
		line, err := c.Line(time.Hour)
		if err != nil {
			return err
		}
		if strings.HasSuffix(line, " EXISTS") {
			i.news.Add(1)
		}
	}
}
