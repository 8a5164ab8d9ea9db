package imap

import (
	"bufio"
	"compress/flate"
	"context"
	"errors"
	"fmt"
	"net"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"testing"

	"murder/internal/backend"
	"murder/internal/mbox"
	"murder/test/kit/safety"
)

// replica makes one backend synchronous while on is set.
type replica struct {
	of               mbox.Server
	admit, confirm   error
	on               atomic.Bool
	confirmations    atomic.Int32 // of mail
	duringTheBarrier func()

	mu      sync.Mutex
	changes []string // one for each confirmation that has any
}

func (p *replica) takeChanges() string {
	p.mu.Lock()
	defer p.mu.Unlock()
	changes := p.changes
	p.changes = nil
	return strings.Join(changes, "; ")
}

func (p *replica) Synchronous(server mbox.Server) bool { return p.on.Load() && server == p.of }

func (p *replica) Admit(server mbox.Server) error {
	if !p.Synchronous(server) {
		return nil
	}
	return p.admit
}

func (p *replica) Confirm(_ context.Context, server mbox.Server, stored []mbox.Stored) (bool, error) {
	if !p.Synchronous(server) {
		return false, nil
	}

	var changes []string
	for _, s := range stored {
		if s.IsChange() {
			changes = append(changes, fmt.Sprint(s.Change, ":", s.Mailbox))
		}
	}
	if changes != nil {
		p.mu.Lock()
		p.changes = append(p.changes, strings.Join(changes, " "))
		p.mu.Unlock()
	}
	if stored[0].IsChange() {
		return false, p.confirm
	}

	if stored[0].Mailbox == "" {
		return false, fmt.Errorf("the command names no mailbox: %v", stored)
	}
	p.confirmations.Add(1)
	if p.duringTheBarrier != nil {
		p.duringTheBarrier()
	}
	return false, p.confirm
}

// write is a command that stores messages on a backend, with the responses to its success.
type write struct {
	server   mbox.Server
	command  string
	scripted map[string]string // b1's responses by verb
	want     []string
}

func allWrites() map[string]write {
	const (
		shared = `"Shared Folders/shared"`
		copied = "TAG OK [COPYUID 7 1 9] done"
		moved  = `* OK [COPYUID 7 1 9] done\n* 1 EXPUNGE\nTAG OK done`
	)
	stored := []string{"x OK [...UID ..."}
	removed := []string{"* OK [...UID ...", "* 1 EXPUNGE", "x OK ..."}
	return map[string]write{
		"append":           {"b1", "APPEND Work {1+}\r\na", nil, stored},
		"multiappend":      {"b2", "APPEND " + shared + " {1+}\r\na {1+}\r\nb", nil, stored},
		"catenate":         {"b1", "APPEND {4+}\r\nWork CATENATE (TEXT {1+}\r\na)", nil, stored},
		"replace":          {"b1", "REPLACE 1 Work {1+}\r\na", nil, removed},
		"replace across":   {"b2", "UID REPLACE 1 " + shared + " {1+}\r\na", nil, removed},
		"copy":             {"b1", "COPY 1 Work", map[string]string{"COPY": copied}, stored},
		"copy across":      {"b2", "UID COPY 1 " + shared, nil, stored},
		"move":             {"b1", "uid move 1 {4+}\r\nWork", map[string]string{"UID_COPY": copied}, removed},
		"move across":      {"b2", "MOVE 1 " + shared, nil, removed},
		"move over quota":  {"b1", "MOVE 1 Work", map[string]string{"COPY": "TAG NO Over quota", "MOVE": moved}, removed},
		"move to drop box": {"b1", `MOVE 1 "Shared Folders/drop"`, map[string]string{"MOVE": moved}, removed},
	}
}

// send pipelines the command and a NOOP in a session that was opened before the backend became synchronous.
func (w write) send(t *testing.T, p *replica) (*rig, *dialogue) {
	p.of = w.server
	r := rigOptions{
		config: []func(*Config){func(c *Config) { c.Replication = p }},
		stubs:  func(b *stub) { b.caps += " REPLACE" },
	}.make(t)
	b1 := r.stubs["b1"]
	b1.add("drop", "anyone\tli\t")
	for verb, response := range w.scripted {
		b1.fail(verb, response)
	}
	d := r.login("A", "alice")
	d.send("s SELECT INBOX")
	d.until("s")

	p.duringTheBarrier = func() {
		if b1.saw(`\Deleted`) {
			t.Error(safety.Violation + "the original was deleted before its copy was confirmed")
		}
		ended, cancel := context.WithCancel(t.Context())
		cancel()
		if r.srv.cfg.Backends.(*backend.Set).Drain(ended, w.server) == nil {
			t.Error("Drain did not wait for the confirmation")
		}
	}
	p.on.Store(true)
	b1.forget()
	d.send("x " + w.command + "\r\ny NOOP")
	return r, d
}

func TestWritesAreConfirmed(t *testing.T) {
	for name, w := range allWrites() {
		t.Run(name, func(t *testing.T) {
			p := &replica{}
			_, d := w.send(t, p)
			for _, want := range w.want {
				d.expect(want)
			}
			d.until("y")
			if n := p.confirmations.Load(); n != 1 {
				t.Errorf(safety.Violation+"%d confirmations", n)
			}
		})
	}
}

func TestUnconfirmedWritesEndTheSession(t *testing.T) {
	for name, w := range allWrites() {
		t.Run(name, func(t *testing.T) {
			p := &replica{confirm: context.DeadlineExceeded}
			r, d := w.send(t, p)
			d.expect("* BYE [UNAVAILABLE] The last command was not confirmed ...")
			d.end()
			if b1 := r.stubs["b1"]; p.confirmations.Load() != 1 || b1.saw(`\Deleted`) || b1.saw("NOOP") {
				t.Errorf(safety.Violation+"the session continued: %q", b1.commands())
			}
		})
	}
}

func TestWritesAreRefusedWithoutAReplica(t *testing.T) {
	for name, w := range allWrites() {
		t.Run(name, func(t *testing.T) {
			r, d := w.send(t, &replica{admit: errors.New("no replica")})
			d.expect("x " + errNoReplica.Error())
			d.expect("y OK ...")
			for _, command := range slices.Concat(r.stubs["b1"].commands(), r.stubs["b2"].commands()) {
				if slices.ContainsFunc([]string{"APPEND", "COPY", "MOVE", "REPLACE", "STORE"}, func(verb string) bool { return strings.Contains(command, verb) }) {
					t.Errorf(safety.Violation+"a backend got %q", command)
				}
			}
		})
	}
}

func TestFailedWritesDoNotWait(t *testing.T) {
	w := write{server: "b1", command: "MOVE 1 Work", scripted: map[string]string{"COPY": "TAG NO Permission denied"}}
	_, d := w.send(t, &replica{confirm: context.DeadlineExceeded})
	d.expect("x NO [NOPERM] ...")
	d.expect("y OK ...")
}

func TestInterruptedMoveIsNotAcknowledged(t *testing.T) {
	w := allWrites()["move over quota"]
	w.scripted["MOVE"] = `* OK [COPYUID 7 2 9] done\n* 2 EXPUNGE\nTHEN-CLOSE`
	_, d := w.send(t, &replica{})
	d.expect("* BYE [UNAVAILABLE] ...")
	d.end()
}

func TestLongSetIsExpungedInParts(t *testing.T) {
	w := allWrites()["move"]
	w.scripted["UID_COPY"] = "TAG OK [COPYUID 7 2" + strings.Repeat(",9", maxRanges) + ",3 1:5002] done"
	r, d := w.send(t, &replica{})
	d.until("x")
	if b1 := r.stubs["b1"]; b1.count("user.alice") != 1 || !b1.saw("UID EXPUNGE 9,3") {
		t.Errorf("%d messages are left, want 1 after two commands", b1.count("user.alice"))
	}
}

func TestNoReferralToASynchronousBackend(t *testing.T) {
	p := &replica{of: "b1"}
	d := rigOptions{
		config:   []func(*Config){func(c *Config) { c.Replication, c.Referrals.At = p, func(net.Addr) bool { return true } }},
		settings: func(_ mbox.Server, set *backend.Settings) { set.Public = "b.example.org" },
	}.make(t).login("A", "alice")
	d.send(`a RLIST "" ""`)
	d.until("a")
	d.send("b SELECT INBOX")
	d.expect("b NO [REFERRAL ...")

	p.on.Store(true)
	d.send("c APPEND Work {1+}\r\na\r\nd SELECT INBOX")
	d.expect("c OK ...")
	d.expect("* 3 EXISTS")
}

// Withheld responses must still pass through the compressor.
func TestCompressedMoveIsConfirmed(t *testing.T) {
	w := allWrites()["move to drop box"]
	r, d := w.send(t, &replica{})
	d.until("y")
	d.send("z COMPRESS DEFLATE")
	d.expect("z OK ...")
	d.r = bufio.NewReader(flate.NewReader(d.r))
	out, _ := flate.NewWriter(d.conn, flate.BestSpeed)

	r.stubs["b1"].fail("MOVE", w.scripted["MOVE"])
	fmt.Fprintf(out, "x %s\r\n", w.command)
	out.Flush()
	for _, want := range w.want {
		d.expect(want)
	}
}
