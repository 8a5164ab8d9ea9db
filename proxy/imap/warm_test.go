package imap

import (
	"context"
	"fmt"
	"io"
	"log/slog"
	"maps"
	"net"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/prometheus/client_golang/prometheus"

	"murder/internal/backend"
	"murder/internal/imapclient"
	"murder/internal/imapwire"
	"murder/internal/mbox"
	"murder/test/kit/safety"
)

// gathered returns the metrics of a family whose name ends in name, each by the value of its last label.
func gathered(t testing.TB, reg *prometheus.Registry, name string) map[string]int {
	t.Helper()
	families, err := reg.Gather()
	if err != nil {
		t.Fatal(err)
	}
	values := make(map[string]int)
	for _, f := range families {
		for _, m := range f.GetMetric() {
			if labels := m.GetLabel(); strings.HasSuffix(f.GetName(), name) && len(labels) > 0 {
				if v := int(m.GetCounter().GetValue() + m.GetGauge().GetValue()); v != 0 {
					values[labels[len(labels)-1].GetValue()] = v
				}
			}
		}
	}
	return values
}

// warmth is a pool in virtual time, whose connections lead to a server that greets and says no more.
type warmth struct {
	*warmPool
	t   *testing.T
	reg *prometheus.Registry
	set *backend.Set
}

func inWarmth(t *testing.T, test func(w *warmth)) {
	synctest.Test(t, func(t *testing.T) {
		n, reg := newMemoryNet(), prometheus.NewRegistry()
		ln := n.listen("")
		go func() {
			for {
				nc, err := ln.Accept()
				if err != nil {
					return
				}
				io.WriteString(nc, "* OK\r\n")
			}
		}()
		w := &warmth{newWarmPool(20*time.Second, slog.New(slog.DiscardHandler), newMetrics(reg)), t, reg, backend.New(backend.Config{
			Dial: func(ctx context.Context, _ string) (net.Conn, error) { return n.dial(ctx, ln.addr.String()) }})}
		test(w)
		w.close()
		ln.Close()
	})
}

func (w *warmth) signOn() *backendConn {
	w.t.Helper()
	nc, err := w.set.Dial(w.t.Context(), "127.0.0.1", backend.IMAP)
	if err != nil {
		w.t.Fatal(err)
	}
	so := &backendConn{Conn: &imapclient.Conn{Net: nc, In: imapwire.NewReader(nc)}}
	if _, err := so.In.AppendLine(nil, 100); err != nil {
		w.t.Fatal(err)
	}
	return so
}

// put keeps a connection whose login was some time ago, and reports whether there was a place for it.
func (w *warmth) put(c claim, ago time.Duration) bool {
	w.t.Helper()
	p := w.reserve(c, time.Now().Add(-ago), warmMost)
	if p != nil {
		w.fill(p, w.signOn())
	}
	return p != nil
}

// left checks how many are kept, by server, and why others are not.
func (w *warmth) left(kept, dropped map[string]int) {
	w.t.Helper()
	if got := gathered(w.t, w.reg, "warm_connections"); !maps.Equal(got, kept) {
		w.t.Errorf("kept: %v, want %v", got, kept)
	}
	if got := gathered(w.t, w.reg, "warm_dropped_total"); !maps.Equal(got, dropped) {
		w.t.Errorf("dropped: %v, want %v", got, dropped)
	}
}

type counts = map[string]int

func TestWarmPool(t *testing.T) {
	anna := claim{"user.anna", "b1", groupList([]string{"staff", "all"}), 0}
	entry := func(server mbox.Server) mbox.Entry {
		return mbox.Entry{Name: anna.inbox, State: mbox.Active, Location: mbox.At(server, "default")}
	}
	for name, test := range map[string]func(w *warmth){
		"who fits gets it, once": func(w *warmth) {
			w.put(anna, 0)
			if w.take(claim{"user.berta", "b1", anna.groups, 0}) != nil {
				w.t.Error(safety.Violation + "another user has got it")
			}
			w.left(counts{"b1": 1}, counts{})
			if w.take(claim{"user.anna", "b1", groupList([]string{"all", "staff"}), 0}) == nil {
				w.t.Error("the user has not got it")
			}
			if w.take(anna) != nil {
				w.t.Error(safety.Violation + "got twice")
			}
			time.Sleep(time.Hour)
			w.left(counts{}, counts{})
		},
		"with other groups it is closed": func(w *warmth) {
			w.put(anna, 0)
			if w.take(claim{"user.anna", "b1", "all", 0}) != nil {
				w.t.Error(safety.Violation + "got by who is in another group")
			}
			w.left(counts{}, counts{"groups": 1})
		},
		"on another server it is closed": func(w *warmth) {
			w.put(anna, 0)
			if w.take(claim{"user.anna", "b2", anna.groups, 0}) != nil {
				w.t.Error(safety.Violation + "got for another server")
			}
			w.left(counts{}, counts{"moved": 1})
		},
		"it ends by itself": func(w *warmth) {
			w.put(anna, 0)
			time.Sleep(20*time.Second - 1)
			synctest.Wait()
			w.left(counts{"b1": 1}, counts{})
			time.Sleep(time.Nanosecond)
			synctest.Wait()
			w.left(counts{}, counts{"expired": 1})
		},
		"none is used later than five minutes after its login": func(w *warmth) {
			w.put(anna, 5*time.Minute-time.Second)
			time.Sleep(time.Second)
			synctest.Wait()
			w.left(counts{}, counts{"expired": 1})
			if w.put(anna, 5*time.Minute) {
				w.t.Error("kept at that age")
			}
			w.left(counts{}, counts{"expired": 1, "old": 1})
		},
		"switched off while it runs, and on again": func(w *warmth) {
			w.put(anna, 0)
			w.keepFor(0)
			if w.put(anna, 0) || w.take(anna) != nil {
				w.t.Error("still kept")
			}
			w.left(counts{}, counts{"off": 1})
			w.keepFor(time.Second)
			w.put(anna, 0)
			w.left(counts{"b1": 1}, counts{"off": 1})
			time.Sleep(time.Second)
			synctest.Wait()
			w.left(counts{}, counts{"off": 1, "expired": 1})
		},
		"two for a user": func(w *warmth) {
			for i := range 3 {
				if w.put(anna, 0) != (i < 2) {
					w.t.Errorf("number %d", i+1)
				}
			}
			w.left(counts{"b1": 2}, counts{"full": 1})
		},
		"never for a session with fewer extensions": func(w *warmth) {
			with := func(e extensions) claim { c := anna; c.shows = e; return c }
			for _, e := range []extensions{0, 0, condstore, condstore | qresync, utf8Accept} {
				w.put(with(e), 0)
			}
			w.take(with(condstore)) // the exact one
			w.take(with(condstore))
			w.take(anna)
			if w.take(anna) != nil || w.take(with(condstore)) != nil || !w.has(with(condstore|qresync)) {
				w.t.Error("a session got an extension that it had not enabled")
			}
			w.left(counts{"b1": 2}, counts{})
		},
		"a hundred for a server": func(w *warmth) {
			for i := range 101 {
				if w.put(claim{mbox.Name(fmt.Sprint("user.", i)), "b1", "", 0}, 0) != (i < 100) {
					w.t.Errorf("number %d", i+1)
				}
			}
			if !w.put(claim{"user.berta", "b2", "", 0}, 0) {
				w.t.Error("none for another server")
			}
			w.left(counts{"b1": 100, "b2": 1}, counts{"full": 1})
		},
		"a server that is late with its greeting": func(w *warmth) {
			w.put(anna, 0)
			w.put(claim{"user.berta", "b2", "", 0}, 0)
			w.shed("b1")
			w.left(counts{"b2": 1}, counts{"crowded": 1})
			if w.put(anna, 0) {
				w.t.Error("kept again at once")
			}
			time.Sleep(20 * time.Second)
			if !w.put(anna, 0) {
				w.t.Error("never kept again")
			}
		},
		"the INBOX moves": func(w *warmth) {
			w.put(anna, 0)
			w.moved(entry("b1")) // another ACL, maybe
			w.left(counts{"b1": 1}, counts{})
			w.moved(entry("b2"))
			w.left(counts{}, counts{"moved": 1})
		},
		"the INBOX is deleted": func(w *warmth) {
			w.put(anna, 0)
			w.moved(mbox.Entry{Name: anna.inbox})
			w.left(counts{}, counts{"moved": 1})
		},
		"nobody knows what has changed": func(w *warmth) {
			w.put(anna, 0)
			w.forget()
			w.left(counts{}, counts{"moved": 1})
		},
		"who comes while it is tidied waits for it": func(w *warmth) {
			p := w.reserve(anna, time.Now(), warmMost)
			got := make(chan *backendConn)
			go func() { got <- w.take(anna) }()
			synctest.Wait()
			so := w.signOn()
			w.fill(p, so)
			if <-got != so {
				w.t.Error("got something else")
			}
			time.Sleep(time.Hour)
			w.left(counts{}, counts{})
		},
		"who comes while it is tidied in vain": func(w *warmth) {
			p := w.reserve(anna, time.Now(), warmMost)
			got := make(chan *backendConn)
			go func() { got <- w.take(anna) }()
			synctest.Wait()
			w.fill(p, nil)
			if <-got != nil {
				w.t.Error("got something")
			}
			w.left(counts{}, counts{"lost": 1})
		},
		"a place is lost while it is tidied": func(w *warmth) {
			p := w.reserve(anna, time.Now(), warmMost)
			w.shed("b1")
			w.fill(p, w.signOn())
			w.left(counts{}, counts{"crowded": 1})
		},
		"the end": func(w *warmth) {
			w.put(anna, 0)
			w.close()
			if w.put(anna, 0) {
				w.t.Error("kept after the end")
			}
			w.left(counts{}, counts{"shutdown": 1})
		},
	} {
		t.Run(name, func(t *testing.T) {
			inWarmth(t, test)
		})
	}
}
