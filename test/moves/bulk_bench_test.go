//go:build cyrus

package moves

import (
	"cmp"
	"fmt"
	"os"
	"slices"
	"strconv"
	"strings"
	"sync"
	"testing"
	"time"

	"murder/test/cyrus"
	"murder/test/kit/imapline"
	"murder/test/kit/lmtpline"
	"murder/test/kit/mailuser"
	"murder/test/kit/wait"
)

// These benchmarks answer what bulk work on a synchronous pair costs other users. Each needs -benchtime 1x, and reports:
//
//	work-s                  the time until the work is done and on the replica
//	pair-s, other-s         the longest time from the MTA's queue to the reply, for the pair's users and another backend's
//	pair-451, other-451     how many of their messages were deferred
//	out-s                   for how long the pair was not recorded as in sync

func BenchmarkBulkCopy(b *testing.B) {
	s, count := startBulkSite(b), bulkScale(20_000)
	s.as(b, s.be1, "jane", "CREATE INBOX.COPY", "CREATE INBOX.MOVE")
	s.fill(b, s.be1, "jane", "INBOX", count)

	for _, verb := range []string{"COPY", "MOVE"} {
		b.Run(verb, func(b *testing.B) {
			c := s.selectAsJane(b, "INBOX")
			s.measure(b, 4000, func(*modelMTA) {
				if _, result := longCommand(b, c, "UID "+verb+" 1:* INBOX."+verb); !strings.HasPrefix(result, "OK") {
					b.Fatal(result)
				}
				s.awaitOnReplica(b, "jane", "INBOX."+verb, count)
				if verb == "MOVE" {
					s.awaitOnReplica(b, "jane", "INBOX", 0)
				}
			})
		})
	}
}

// The user "flagged" has changed all messages with one command, so Cyrus cannot tell which of them its replica has.
func BenchmarkBulkMove(b *testing.B) {
	s, count := startBulkSite(b), bulkScale(25_000)
	s.moveIn(b, s.createUsers(b, s.other, "empty", 1)[0]) // the first move also tests the route

	for _, user := range []string{"plain", "flagged"} {
		b.Run(user, func(b *testing.B) {
			s.as(b, s.other, "cyrus", "CREATE user."+user)
			s.fill(b, s.other, user, "INBOX", count)
			if user == "flagged" {
				s.as(b, s.other, user, "SELECT INBOX", "STORE 1:* +FLAGS.SILENT (done)")
			}

			s.measure(b, 4000, func(*modelMTA) {
				s.moveIn(b, user)
				s.awaitOnReplica(b, user, "INBOX", count)
			})
		})
	}
}

func BenchmarkBulkList(b *testing.B) {
	s := startBulkSite(b)
	members := s.createUsers(b, s.be1, "member", bulkScale(2000))
	s.measure(b, 4000, func(m *modelMTA) {
		var sending sync.WaitGroup
		for recipients := range slices.Chunk(members, 50) {
			sending.Add(1)
			m.queue <- queuedMail{"list", recipients, 50_000, time.Now(), sending.Done}
		}
		sending.Wait()
		if m.deferrals("list") == 0 {
			s.awaitOnReplica(b, members[len(members)-1], "INBOX", 1)
		}
	})
}

// The pair gets 8 Mbit/s of mail in ten messages a second, and its replica 4 Mbit/s.
func BenchmarkSlowReplica(b *testing.B) {
	s := startBulkSite(b)
	s.limitLink(b, 500_000)
	s.measure(b, 100_000, func(m *modelMTA) {
		defer m.feed(100_000)()
		<-time.After(time.Duration(bulkScale(45)) * time.Second)
	})
}

func bulkScale(full int) int {
	percent, _ := strconv.Atoi(os.Getenv("MURDER_BULK_PERCENT"))
	return full * cmp.Or(percent, 100) / 100
}

func (s bulkSite) awaitOnReplica(b *testing.B, user, mailbox string, count int) {
	c := must[*imapline.Conn](b)(mailuser.User{Name: user}.Login(s.be2.Addr(cyrus.IMAPPort)))
	defer c.Close()
	wait.NoError(b, bulkPatience, func() error {
		lines, _ := longCommand(b, c, "STATUS "+mailbox+" (MESSAGES)")
		return pairCheck(strings.Contains(strings.Join(lines, ""), fmt.Sprintf("(MESSAGES %d)", count)), lines)
	})
}

// measure runs work while each backend gets five messages a second. Those for the pair have the given size.
func (s bulkSite) measure(b *testing.B, size int, work func(*modelMTA)) {
	if b.N > 1 {
		b.Fatal("use -benchtime 1x")
	}
	s.awaitProtected(b)
	m := s.startMTA(b)
	stopMail := m.feed(size)

	var out time.Duration
	last := time.Now()
	stopWatching := everyTick(200*time.Millisecond, func(int) {
		if p := s.pairStatus(b).Protection; p == nil || p.Status != "in" {
			out += time.Since(last)
		}
		last = time.Now()
	})
	defer stopWatching()

	began := time.Now()
	work(m)
	b.ReportMetric(time.Since(began).Seconds(), "work-s")
	stopMail()
	s.awaitProtected(b)
	stopWatching()

	b.ReportMetric(0, "ns/op")
	b.ReportMetric(out.Seconds(), "out-s")
	for class, longest := range m.longest {
		b.ReportMetric(longest.Seconds(), class+"-s")
		b.ReportMetric(float64(m.deferrals(class)), class+"-451")
	}
}

func everyTick(interval time.Duration, step func(n int)) (stop func()) {
	var running sync.WaitGroup
	stopped := make(chan struct{})
	running.Go(func() {
		for n, tick := 0, time.Tick(interval); ; n++ {
			select {
			case <-tick:
				step(n)
			case <-stopped:
				return
			}
		}
	})
	return sync.OnceFunc(func() { close(stopped); running.Wait() })
}

// modelMTA has the 120 sessions of deploy/postfix, and one queue in order of arrival. It does not retry.
type modelMTA struct {
	t     testing.TB
	queue chan queuedMail

	mu       sync.Mutex
	longest  map[string]time.Duration // by class
	deferred map[string]int
}

type queuedMail struct {
	class      string
	recipients []string
	size       int
	at         time.Time
	done       func()
}

func (s bulkSite) startMTA(t testing.TB) *modelMTA {
	m := &modelMTA{t: t, queue: make(chan queuedMail, 10_000), longest: map[string]time.Duration{}, deferred: map[string]int{}}
	var sessions sync.WaitGroup
	t.Cleanup(func() { close(m.queue); sessions.Wait() })
	for range 120 {
		c := must[*lmtpline.Conn](t)(lmtpline.Dial(s.Addr("f1", "lmtp")))
		sessions.Go(func() {
			defer c.Close()
			for mail := range m.queue {
				m.deliver(c, mail)
			}
		})
	}
	return m
}

// feed queues ten messages a second, for both backends in turn. stop waits for their replies.
func (m *modelMTA) feed(sizeForPair int) (stop func()) {
	var sending sync.WaitGroup
	stopTicks := everyTick(100*time.Millisecond, func(n int) {
		class, prefix, size := "pair", "a", sizeForPair
		if n%2 == 1 {
			class, prefix, size = "other", "b", 4000
		}
		sending.Add(1)
		m.queue <- queuedMail{class, []string{fmt.Sprint(prefix, n/2%bystanders)}, size, time.Now(), sending.Done}
	})
	m.t.Cleanup(stopTicks)
	return func() { stopTicks(); sending.Wait() }
}

func (m *modelMTA) deliver(c *lmtpline.Conn, mail queuedMail) {
	defer mail.done()
	replies, err := c.Deliver(mailuser.Message(fmt.Sprint(mail.at.UnixNano()), mail.size), mail.recipients...)
	if err != nil {
		m.t.Errorf("delivery: %v", err)
	}

	m.mu.Lock()
	defer m.mu.Unlock()
	m.longest[mail.class] = max(m.longest[mail.class], time.Since(mail.at))
	for _, reply := range replies {
		if reply.Code == 451 {
			m.deferred[mail.class]++
		} else if reply.Code != 250 {
			m.t.Errorf("delivery: %v", reply)
		}
	}
}

func (m *modelMTA) deferrals(class string) int {
	m.mu.Lock()
	defer m.mu.Unlock()
	return m.deferred[class]
}
