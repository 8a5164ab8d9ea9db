//go:build cyrus || sim

package operations

import (
	"cmp"
	"fmt"
	"slices"
	"sync"
	"sync/atomic"
	"time"
)

const (
	// mtaPause gives ten messages a second, with three users and two frontends.
	mtaPause = 600 * time.Millisecond
	// firstMTAMessage is above the numbers of site.newMessage.
	firstMTAMessage = 1000
)

// mtas send mail for each user through each frontend, also one that is cut off. They try each message twice, so that
// an outage has both retries and new mail.
type mtas struct {
	sent     atomic.Int64
	stopping atomic.Bool
	began    time.Time

	mu       sync.Mutex
	accepted []acceptance
	bounce   string
}

type acceptance struct {
	id, user string
	at       time.Time
}

func (s *site) startMTAs() *mtas {
	m := &mtas{began: time.Now()}
	for _, earlier := range s.messages {
		m.accepted = append(m.accepted, acceptance{id: earlier.id, user: earlier.owner.name})
	}
	m.addSenders(s)
	return m
}

func (m *mtas) addSenders(s *site) {
	for _, frontend := range frontends {
		for user := range s.people {
			go m.send(s, s.cluster.Addr(frontend, "lmtp"), user)
		}
	}
}

func (m *mtas) send(s *site, addr, user string) {
	const layout = "From: sender@example.com\r\nDate: Mon, 2 Mar 2026 10:00:00 +0000\r\nMessage-ID: <%s@example.com>\r\nSubject: %[1]s\r\n\r\nText.\r\n"

	for id := ""; !m.stopping.Load(); time.Sleep(mtaPause) {
		retry := id != ""
		if !retry {
			id = fmt.Sprint("m", firstMTAMessage+m.sent.Add(1))
		}
		reply := s.submit(addr, s.address(user), fmt.Sprintf(layout, id))

		m.mu.Lock()
		if reply.Code == 250 {
			m.accepted, id = append(m.accepted, acceptance{id, user, time.Now()}), ""
		} else if reply.Code >= 500 {
			m.bounce = fmt.Sprint(user, ": ", reply)
		}
		m.mu.Unlock()

		if retry {
			id = ""
		}
	}
}

// acknowledged returns the ledger, oldest first. It fails if mail has bounced.
func (m *mtas) acknowledged() []acceptance {
	m.mu.Lock()
	defer m.mu.Unlock()
	if m.bounce != "" {
		fail(bounced, m.bounce)
	}
	return slices.Clone(m.accepted)
}

// awaitMail returns when a user's first message after a time was acknowledged.
func (m *mtas) awaitMail(user string, after time.Time) (first time.Time) {
	if !await(resumeLimit, func() bool {
		list := m.acknowledged()
		if i := slices.IndexFunc(list, func(a acceptance) bool { return a.user == user && a.at.After(after) }); i >= 0 {
			first = list[i].at
		}
		return !first.IsZero()
	}) {
		fail(stopped, "mail for "+user+" is deferred")
	}
	return first
}

// longestOutage returns the user whose last acknowledged message is the oldest, and its age.
func (m *mtas) longestOutage() (user string, age time.Duration) {
	last := map[string]time.Time{}
	for _, a := range m.acknowledged() {
		last[a.user] = cmp.Or(a.at, m.began)
	}
	for name, at := range last {
		if time.Since(at) > age {
			user, age = name, time.Since(at)
		}
	}
	return user, age
}
