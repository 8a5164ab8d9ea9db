package backend

import (
	"context"
	"errors"
	"io"
	"net"
	"os"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"murder/internal/mbox"
)

// verifyingSet has servers that send one byte. Each verification takes its result from verdicts.
func verifyingSet(verdicts <-chan error) *Set {
	return setWithVerify(func(mbox.Server, func()) error { return <-verdicts })
}

// slowVerifyingSet has a coordinator that responds, but needs that long for each of the results in turn.
func slowVerifyingSet(delay time.Duration, results ...error) *Set {
	return setWithVerify(func(_ mbox.Server, acknowledged func()) error {
		acknowledged()
		time.Sleep(delay)
		result := results[0]
		results = results[1:]
		return result
	})
}

func setWithVerify(verify func(mbox.Server, func()) error) *Set {
	return New(Config{Default: Settings{TLS: NoTLS}, Verify: verify,
		Dial: func(context.Context, string) (net.Conn, error) {
			client, server := net.Pipe()
			go io.WriteString(server, "*")
			return client, nil
		}})
}

// wantGreeting reads from a new connection, once the last verification has expired.
func wantGreeting(t *testing.T, set *Set, want error, wantDelay time.Duration) *Conn {
	t.Helper()
	time.Sleep(witnessedFor)
	began := time.Now()
	c, err := set.Dial(t.Context(), "127.0.0.1", IMAP)
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { c.Close() })

	if _, err := c.Read(make([]byte, 1)); !errors.Is(err, want) || time.Since(began) != wantDelay {
		t.Fatalf("got %v after %v, want %v after %v", err, time.Since(began), want, wantDelay)
	}
	return c
}

func TestRestoredServerIsRefused(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		verdicts, unknown := make(chan error, 1), errors.New("no coordinator responds")
		set := verifyingSet(verdicts)
		for _, step := range []struct{ verdict, want error }{{unknown, nil}, {ErrRestored, ErrRestored}, {unknown, ErrRestored}, {nil, nil}} {
			verdicts <- step.verdict
			wantGreeting(t, set, step.want, 0)
		}

		time.Sleep(witnessedFor)
		verdicts <- ErrRestored
		if _, err := set.Dial(t.Context(), "127.0.0.1", HTTP); !errors.Is(err, ErrRestored) {
			t.Errorf("HTTP: %v", err)
		}
	})
}

func TestHungCoordinatorsDelayConnectionsOnce(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		verdicts := make(chan error)
		set := verifyingSet(verdicts)
		wantGreeting(t, set, nil, verifyWait)
		wantGreeting(t, set, nil, 0)
		verdicts <- errors.New("no coordinator responds")
		passed := wantGreeting(t, set, nil, verifiedFor)

		verdicts <- ErrRestored
		if _, err := passed.Read(make([]byte, 1)); err == nil {
			t.Error("a late verdict has not closed the connection")
		}
	})
}

const slowLogin = LoginLimit - time.Second

var errUnread = errors.New("no coordinator can read the counter")

func TestSlowServerWaitsForItsVerdict(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		set := slowVerifyingSet(slowLogin, ErrRestored, nil)
		wantGreeting(t, set, ErrRestored, slowLogin)
		wantGreeting(t, set, nil, slowLogin)
	})
}

func TestUnreadableServerDelaysConnectionsOnce(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		set := slowVerifyingSet(LoginLimit, errUnread, errUnread)
		wantGreeting(t, set, nil, acknowledgedWait)
		time.Sleep(LoginLimit)
		wantGreeting(t, set, nil, verifiedFor)
		time.Sleep(LoginLimit)
	})
}

func TestFailureOfAServerDoesNotShortenTheNextWait(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		killed := slowVerifyingSet(time.Second, errUnread, ErrRestored)
		wantGreeting(t, killed, nil, time.Second)
		wantGreeting(t, killed, ErrRestored, time.Second)

		hung := slowVerifyingSet(slowLogin, errUnread, ErrRestored)
		c := wantGreeting(t, hung, nil, slowLogin)
		c.srv.monitors[IMAP].probeFailed(time.Now(), ErrHung)
		wantGreeting(t, hung, ErrRestored, slowLogin)
	})
}

func TestWaitForAVerdictCanBeCanceled(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		set := slowVerifyingSet(slowLogin, nil)
		ctx, cancel := context.WithTimeout(t.Context(), time.Second)
		defer cancel()
		if _, err := set.Dial(ctx, "127.0.0.1", HTTP); !errors.Is(err, context.DeadlineExceeded) {
			t.Errorf("after the deadline: %v", err)
		}

		for want, interrupt := range map[error]func(*Conn){
			net.ErrClosed:          func(c *Conn) { c.Close() },
			os.ErrDeadlineExceeded: func(c *Conn) { c.SetDeadline(time.Now()) },
		} {
			c, err := set.Dial(t.Context(), "127.0.0.1", IMAP)
			if err != nil {
				t.Fatal(err)
			}
			time.AfterFunc(time.Second, func() { interrupt(c) })
			if _, err := c.Read(make([]byte, 1)); !errors.Is(err, want) {
				t.Errorf("got %v, want %v", err, want)
			}
			c.Close()
		}
		time.Sleep(slowLogin)
	})
}

// A verdict must not end connections that wait for their greeting: the breaker would open, and outlast the repair.
func TestRepairedServerIsUsedAtOnce(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		verdicts, greet := make(chan error, 1), make(chan struct{})
		set := New(Config{Default: Settings{TLS: NoTLS}, Verify: func(mbox.Server, func()) error { return <-verdicts },
			Dial: func(_ context.Context, address string) (net.Conn, error) {
				client, server := net.Pipe()
				go func() {
					if strings.HasSuffix(address, ":143") {
						<-greet
					}
					_, _ = io.WriteString(server, "*") // the client may have closed
				}()
				return client, nil
			}})
		connect := func(svc Service, want error) {
			c, err := set.Dial(t.Context(), "127.0.0.1", svc)
			if err == nil {
				defer c.Close()
				_, err = c.Read(make([]byte, 1))
			}
			if !errors.Is(err, want) {
				t.Errorf("%s: got %v, want %v", svc, err, want)
			}
		}

		for range breakAfter {
			go connect(IMAP, ErrRestored)
		}
		synctest.Wait()
		verdicts <- ErrRestored
		connect(LMTP, ErrRestored)
		synctest.Wait()
		close(greet)
		synctest.Wait()

		time.Sleep(verifiedFor)
		verdicts <- nil
		connect(IMAP, nil)
	})
}
