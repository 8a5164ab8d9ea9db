package backend

import (
	"bufio"
	"context"
	"io"
	"net"
	"strings"
	"sync"
	"syscall"
	"testing"
	"testing/synctest"
	"time"
)

// moody is a server in memory that can be made to fail in each way.
type moody struct {
	*Set
	log strings.Builder

	mu    sync.Mutex
	mood  string // "", "refusing", "hung" or "closing"
	conns []net.Conn
}

func withMoody(t *testing.T, test func(t *testing.T, m *moody)) {
	synctest.Test(t, func(t *testing.T) {
		m := new(moody)
		m.Set = New(Config{Default: Settings{TLS: NoTLS}, Logger: textLogger(&m.log), Dial: m.dial})
		defer time.Sleep(time.Minute) // the probe for a hang ends
		defer m.become("refusing")
		test(t, m)
	})
}

// become closes all connections, as the end of a process does.
func (m *moody) become(mood string) {
	m.mu.Lock()
	defer m.mu.Unlock()
	for _, c := range m.conns {
		c.Close()
	}
	m.mood, m.conns = mood, nil
}

func (m *moody) dial(context.Context, string) (net.Conn, error) {
	m.mu.Lock()
	defer m.mu.Unlock()
	if m.mood == "refusing" {
		return nil, &net.OpError{Op: "dial", Net: "tcp", Err: syscall.ECONNREFUSED}
	}
	ours, theirs := net.Pipe()
	m.conns = append(m.conns, theirs)
	if mood := m.mood; mood != "hung" {
		go func() {
			defer theirs.Close()
			greet(theirs)
			_, _ = bufio.NewReader(theirs).ReadString('\n')
			_, _ = io.WriteString(theirs, map[string]string{"": "* BYE\r\np OK\r\n", "closing": "* BYE [ALERT] maintenance\r\n"}[mood])
		}()
	}
	return ours, nil
}

func (m *moody) greets(ctx context.Context) bool {
	conn, err := m.Dial(ctx, sick, IMAP)
	if err != nil {
		return false
	}
	defer conn.Close()
	_, err = conn.Read(make([]byte, 64))
	return err == nil
}

func TestRestartedServerIsUsedWithinTwoSeconds(t *testing.T) {
	for _, outage := range []time.Duration{time.Second, 10 * time.Second, 10 * time.Minute} {
		withMoody(t, func(t *testing.T, m *moody) {
			m.become("refusing")
			for began := time.Now(); time.Since(began) < outage; time.Sleep(100 * time.Millisecond) {
				m.greets(t.Context())
			}
			m.become("")
			back := time.Now()
			for !m.greets(t.Context()) {
				time.Sleep(100 * time.Millisecond)
			}
			if took := time.Since(back); took > 2*time.Second {
				t.Errorf("after an outage of %v it was unused for %v", outage, took)
			}
		})
	}
}

func TestOnlyADialogueEndsAnOutage(t *testing.T) {
	withMoody(t, func(t *testing.T, m *moody) {
		var since time.Time
		for _, c := range []struct{ mood, cause string }{
			{"hung", "not responding"},
			{"refusing", "connection refused"},
			{"closing", `it turns clients away: "* BYE [ALERT] maintenance"`},
		} {
			m.become(c.mood)
			time.Sleep(time.Minute)
			if c.mood == "closing" && (strings.Contains(m.log.String(), "again") || !m.greets(t.Context())) {
				t.Errorf("no greeting, or a false recovery in the log:\n%s", &m.log)
			}
			if !since.IsZero() && !m.State(sick)[0].Down() {
				t.Errorf("%s: the outage has ended", c.mood)
			}
			m.Probe(t.Context(), sick, IMAP)
			st := m.State(sick)[0]
			if since.IsZero() {
				since = st.DownSince
			}
			if !st.Down() || st.LastError != c.cause || !st.DownSince.Equal(since) {
				t.Errorf("%s: %+v, want an outage since %v", c.mood, st, since)
			}
			if c.mood == "hung" {
				m.become("refusing") // while the monitor's own connection is open
			}
		}
		m.become("")
		m.Probe(t.Context(), sick, IMAP)
		if st := m.State(sick)[0]; st.Down() || st.Breaker != "closed" {
			t.Errorf("after the recovery: %+v", st)
		}
	})
}

// A server at its process limit greets no probe, but serves its clients.
func TestBusyServerHasNoOutage(t *testing.T) {
	withMoody(t, func(t *testing.T, m *moody) {
		m.Probe(t.Context(), sick, IMAP)
		m.become("hung")
		time.AfterFunc(2*time.Second, m.monitor(sick, IMAP).hear)
		m.Probe(t.Context(), sick, IMAP)
		if st := m.State(sick)[0]; st.Down() {
			t.Errorf("%+v", st)
		}
	})
}

func TestProbeReplacesAnIdleConnection(t *testing.T) {
	withPausable(t, func(t *testing.T, p *pausable) {
		released := 0
		for _, idle := range []bool{false, true, true} {
			conn, err := p.Dial(t.Context(), sick, LMTP)
			if err != nil {
				t.Fatal(err)
			}
			defer conn.Close()
			if _, err := conn.Read(make([]byte, 64)); err != nil {
				t.Fatal(err)
			}
			conn.Pooled(func() bool {
				if idle {
					released++
					p.stopped.Store(false)
				}
				return idle
			})
		}
		p.stopped.Store(true)
		p.Probe(t.Context(), sick, LMTP)
		if st := p.State(sick)[0]; st.Down() || p.Hung(sick, LMTP) || released != 1 {
			t.Errorf("%d connections released: %+v", released, st)
		}
	})
}

func TestDeliveryEndsOnlyAnOutageWithoutGreeting(t *testing.T) {
	for mood, ends := range map[string]bool{"hung": true, "refusing": false} {
		withMoody(t, func(t *testing.T, m *moody) {
			conn, err := m.Dial(t.Context(), sick, LMTP)
			if err != nil {
				t.Fatal(err)
			}
			defer conn.Close()
			m.become(mood)
			m.Probe(t.Context(), sick, LMTP)
			if conn.Served(); !m.State(sick)[0].Down() {
				t.Errorf("%s: ended without a response", mood)
			}
			time.Sleep(time.Millisecond)
			conn.Heard()
			if conn.Served(); m.State(sick)[0].Down() == ends {
				t.Errorf("%s: %+v", mood, m.State(sick))
			}
		})
	}
}

func TestAbsentServiceAtFrontendWithoutIMAP(t *testing.T) {
	withMoody(t, func(t *testing.T, m *moody) {
		m.monitor(sick, LMTP).breaker.probed(time.Now())
		m.become("refusing")
		if m.Probe(t.Context(), sick, Sieve); !m.Usable(sick, Sieve) {
			t.Errorf("%+v", m.State(sick))
		}
	})
}

func TestLoginEndsRefusalOfUncheckedService(t *testing.T) {
	set := New(Config{})
	set.LoginFailed(sick, NNTP, ErrNoMechanism)
	if set.LoginEnded(sick, NNTP, nil); !set.Usable(sick, NNTP) {
		t.Errorf("%+v", set.State(sick))
	}
}

func TestErrorsNameTheCauseOnce(t *testing.T) {
	withMoody(t, func(t *testing.T, m *moody) {
		m.become("refusing")
		for range breakAfter {
			m.greets(t.Context())
		}
		_, err := m.Dial(t.Context(), sick, IMAP)
		if want := "imap on 127.0.0.1: cannot connect: connection refused"; err == nil || err.Error() != want || Cause(err) != "connection refused" {
			t.Errorf("got %q, want %q", err, want)
		}
	})
}

// Scheduled probes, the detection of hangs and background logins share one place in the listen queue.
func TestOneProbeWaitsAtATime(t *testing.T) {
	withPausable(t, func(t *testing.T, p *pausable) {
		p.stopped.Store(true)
		began := time.Now()
		for _, step := range []struct {
			until time.Duration
			dials int64
		}{{5 * time.Second, 1}, {35 * time.Second, 2}, {95 * time.Second, 3}, {155 * time.Second, 4}} {
			for time.Since(began) < step.until {
				p.Probe(t.Context(), sick, IMAP)
				p.interrupted(t, IMAP, time.Minute)
				if _, err := New(p.cfg).Dial(p.Probing(t.Context()), sick, IMAP); !TimedOut(err) {
					t.Fatalf("a second probe: %v", err)
				}
			}
			if n := p.dials.Load(); n != step.dials {
				t.Errorf("%d connections in %v, want %d", n, time.Since(began), step.dials)
			}
		}
	})
}

func TestStuckProbeRefusesNoClient(t *testing.T) {
	withMoody(t, func(t *testing.T, m *moody) {
		m.become("hung")
		m.Probe(t.Context(), sick, IMAP)
		time.Sleep(time.Second)
		m.mu.Lock()
		m.mood = "" // the probe's connection stays
		m.mu.Unlock()

		if !m.greets(t.Context()) {
			t.Fatal("the client was refused")
		}
		m.Probe(t.Context(), sick, IMAP)
		if st := m.State(sick)[0]; st.Down() || st.Delay != 0 {
			t.Errorf("%+v", st)
		}
	})
}

func TestOptionalServiceIsSlowBeforeItIsDown(t *testing.T) {
	withMoody(t, func(t *testing.T, m *moody) {
		m.Probe(t.Context(), sick, IMAP)
		m.monitor(sick, Sieve).breaker.probed(time.Now())
		m.become("hung")
		m.Probe(t.Context(), sick, Sieve)
		if st := m.State(sick)[1]; !st.Usable() || st.Delay != slowAfter {
			t.Errorf("at first: %+v", st)
		}

		time.Sleep(slowLimit)
		if st := m.State(sick)[1]; !st.Down() {
			t.Errorf("when its clients have given up: %+v", st)
		}
	})
}

func TestMailWaitsLongerWhileIMAPResponds(t *testing.T) {
	withPausable(t, func(t *testing.T, p *pausable) {
		p.stopped.Store(true)
		time.AfterFunc(2*time.Second, p.monitor(sick, IMAP).hear)
		if after := p.interrupted(t, LMTP, time.Minute); after != 6*time.Second {
			t.Errorf("interrupted after %v", after)
		}
	})
}

func TestRoutineLoginFindsASlowService(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		cfg := Config{Default: Settings{TLS: NoTLS}, Dial: func(context.Context, string) (net.Conn, error) {
			ours, theirs := net.Pipe()
			time.AfterFunc(3*time.Second, func() { io.WriteString(theirs, "O") })
			return ours, nil
		}}
		owner := New(cfg)
		conn, err := New(cfg).Dial(owner.Probing(t.Context()), sick, Sieve)
		if err != nil {
			t.Fatal(err)
		}
		defer conn.Close()
		conn.Read(make([]byte, 1))
		if delay := owner.monitor(sick, Sieve).delay(); delay != 3*time.Second {
			t.Errorf("the delay is %v", delay)
		}
	})
}
