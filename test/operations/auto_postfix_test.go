//go:build cyrus

package operations

import (
	"fmt"
	"net/smtp"
	"os"
	"regexp"
	"strings"
	"testing"
	"time"

	"murder/cluster/admin"
	"murder/test/kit/postfix"
)

// With Postfix's default retry times, a deferred message waits for five minutes. So mail for a failing backend must be held
// instead, up to the frontend's half of lmtp.max_held, and must leave sessions for the other backend.
func TestUnattendedPostfix(t *testing.T) {
	bin := programs(t)
	for _, c := range []struct {
		name     string
		fault    func(*unattendedSite)
		messages int // for the failing backend
		deferred int
	}{
		{"power-off", func(u *unattendedSite) { u.play(step{"destroy", "be1"}) }, 50, 0},
		{"crash-beyond-the-limit", func(u *unattendedSite) { u.server("be1").Kill() }, 300, 250},
		{"hung-storage", func(u *unattendedSite) { u.play(step{"hang-storage", "be1"}) }, 40, 0},
	} {
		t.Run(c.name, func(t *testing.T) {
			defer reserveHosts(t)()
			withSiteOn(&realPlatform{bin: bin, inMemory: true}, config{"hosts": "agents", "replicas": "1", "sync": "prefer"}, func(s *site) {
				u := s.leaveUnattended()
				defer u.endDegradation("be1")
				u.mtas.stopping.Store(true)
				mta := u.startPostfix(t)

				c.fault(u)
				for i := range c.messages {
					mta.send(userNames[i%2], fmt.Sprint("held", i))
				}
				mta.send(userNames[2], "other")
				mta.await(userNames[2], "sent", 1)
				if len(u.failovers()) > 0 {
					fail(stopped, "the other backend's mail has waited for the failover")
				}

				const failing = "(?:ann|bob)"
				sent := mta.await(failing, "sent", c.messages-c.deferred)
				mta.await(failing, "deferred", c.deferred)
				t.Logf("%d messages were delivered within %v", len(sent), sent[len(sent)-1].Sub(u.takeover()).Round(time.Second))

				mta.Run("postqueue", "-f")
				mta.await(failing, "sent", c.messages)
				for i := range 2 {
					for id, copies := range u.countInbox(u.people[userNames[i]]) {
						if copies != 1 {
							t.Errorf("%s has %d copies of %s", userNames[i], copies, id)
						}
					}
				}
			}).report(t)
		})
	}
}

type postfixMTA struct{ *postfix.Instance }

func (u *unattendedSite) startPostfix(t *testing.T) postfixMTA {
	dir, err := os.MkdirTemp("", "postfix") // only its owner can enter t.TempDir
	must(err)
	t.Cleanup(func() { os.RemoveAll(dir) })

	host, port, _ := strings.Cut(u.cluster.Addr("f1", "lmtp"), ":")
	p := postfix.New(t, dir, u.real().net.Host(254)+":2525", "[127.0.0.1]:24", "["+host+"]:"+port, "127.0.0.1:7404", u.cluster.Addr("f1", "socketmap"))
	p.Run("postconf", "-e", "smtpd_peername_lookup=no", "in_flow_delay=0", "smtpd_client_connection_count_limit=0")
	p.Run("postconf", "-X", "queue_run_delay", "minimal_backoff_time", "maximal_backoff_time")
	p.Start()
	return postfixMTA{p}
}

func (m postfixMTA) send(user, id string) {
	c, err := smtp.Dial(m.SMTP)
	must(err)
	defer c.Close()

	must(c.Mail("sender@example.net"))
	must(c.Rcpt(user + "@example.org"))
	w, err := c.Data()
	must(err)
	fmt.Fprintf(w, "Subject: %s\r\n\r\nText.\r\n", id)
	must(w.Close())
}

// await returns when the log has exactly so many attempts with a status, and gives their times.
func (m postfixMTA) await(user, status string, count int) (times []time.Time) {
	attempt := regexp.MustCompile(`(?m)^(\w+ +\d+ \S+) .* to=<` + user + `@.*status=` + status)
	if !await(resumeLimit, func() bool {
		log, _ := os.ReadFile(m.Log)
		times = nil
		for _, match := range attempt.FindAllSubmatch(log, -1) {
			at, err := time.ParseInLocation(time.Stamp, string(match[1]), time.Local)
			must(err)
			times = append(times, at.AddDate(time.Now().Year(), 0, 0))
		}
		return len(times) == count
	}) {
		fail(stopped, fmt.Sprintf("%d messages for %s were %s, not %d", len(times), user, status, count))
	}
	return times
}

// takeover returns when the failover was complete.
func (u *unattendedSite) takeover() time.Time {
	list, err := query[struct{ Events []admin.SiteEvent }](u.site, "events", "--kind", "backend")
	must(err)
	for _, e := range list.Events {
		if strings.Contains(e.Text, "failed over to") {
			return e.At
		}
	}
	fail(brokenTest, "no failover is recorded")
	return time.Time{}
}
