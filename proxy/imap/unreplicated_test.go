package imap

import (
	"bufio"
	"compress/flate"
	"context"
	"fmt"
	"strings"
	"testing"
	"time"

	"murder/internal/mbox"
	"murder/test/kit/safety"
)

// changeCase is a command, and the changes for which it must wait.
type changeCase struct {
	server        mbox.Server
	open, command string
	response      string // replaces the backend's
	want          string
}

func changeCases() []changeCase {
	const (
		inbox, shared = "SELECT INBOX", `SELECT "Shared Folders/shared"`
		own, seen     = "mailbox:user.alice", "mailbox:shared user:user.alice"
		read          = `* 1 FETCH (FLAGS (\Seen) BODY[] "a")\nTAG OK done`
	)
	return []changeCase{
		{"b1", inbox, `STORE 1 +FLAGS (\Seen)`, `* 1 FETCH (FLAGS (\Seen))\nTAG OK done`, own},
		{"b1", inbox, `UID STORE 1 +FLAGS.SILENT (x)`, "", own},
		{"b1", inbox, `STORE 1 +FLAGS (x)`, "TAG NO Permission denied", ""},
		{"b2", shared, `STORE 1 +FLAGS (x)`, "", "mailbox:shared"},
		{"b2", shared, `STORE 1 -flags (\seen)`, "", seen},
		{"b2", shared, `STORE 1 flags.silent ()`, "", seen},
		{"b1", inbox, "EXPUNGE", `* 1 EXPUNGE\n* 2 EXPUNGE\nTAG OK done`, own},
		{"b1", inbox, "UID EXPUNGE 1", "", own},
		{"b1", inbox, "CLOSE", "", own},
		{"b1", "EXAMINE INBOX", "CLOSE", "", ""},
		{"b1", inbox, "UNSELECT", "", ""},

		{"b1", inbox, "FETCH 1 body[]", read, own},
		{"b1", inbox, "UID FETCH 1 (RFC822.SIZE RFC822)", read, own},
		{"b1", inbox, "FETCH 1 RFC822.TEXT", read, own},
		{"b2", shared, "FETCH 1 BINARY[1]", read, seen},
		{"b1", inbox, "FETCH 1 BODY[]", "", ""},
		{"b1", inbox, "FETCH 1 (FLAGS BODY BODY.PEEK[] BINARY.SIZE[1] RFC822.SIZE RFC822.HEADER)", read, ""},
		{"b1", "EXAMINE INBOX", "FETCH 1 (FLAGS BODY[])", read, ""},

		{"b1", inbox, "CREATE New", "", own + ".New"},
		{"b1", inbox, "DELETE Work/Deep", "", own + ".Work.Deep"},
		{"b1", inbox, "RENAME Work/Deep High", "", own + ".Work.Deep " + own + ".High"},
		{"b1", inbox, "SETACL Work bob lr", "", own + ".Work"},
		{"b1", inbox, "SETQUOTA INBOX (STORAGE 1)", "", "quota:user.alice"},
		{"b1", inbox, `SETMETADATA Work (/private/comment "a")`, "", own + ".Work"},
		{"b1", inbox, `SETMETADATA "" (/private/comment "a")`, "", "mailbox:"},
		{"b1", inbox, `SUBSCRIBE "Shared Folders/shared"`, "", "user:user.alice"},
		{"b1", inbox, `MOVE 1 "Shared Folders/shared"`, "", own},
		{"b2", inbox, "CREATE New", "", ""},
	}
}

func (c changeCase) start(t *testing.T, p *replica) (*rig, *dialogue) {
	p.of = c.server
	r := newRig(t, func(c *Config) { c.Replication = p })
	d := r.login("A", "alice")
	d.do(c.open)
	if c.response != "" {
		cmd, _ := parseCommand([]byte("x " + c.command))
		r.stubs[string(c.server)].fail(strings.ReplaceAll(cmd.name, " ", "_"), c.response)
	}
	p.on.Store(true)
	return r, d
}

func TestChangesAreConfirmed(t *testing.T) {
	for _, c := range changeCases() {
		t.Run(c.command, func(t *testing.T) {
			p := &replica{}
			_, d := c.start(t, p)
			d.do(c.command)
			if got := p.takeChanges(); got != c.want {
				t.Errorf("%swaited for %q, want %q", safety.If(c.want != ""), got, c.want)
			}
		})
	}
}

func TestUnconfirmedChangesAreNotReported(t *testing.T) {
	for _, c := range changeCases() {
		if c.want == "" {
			continue
		}
		t.Run(c.command, func(t *testing.T) {
			_, d := c.start(t, &replica{confirm: context.DeadlineExceeded})
			d.send("x " + c.command + "\r\ny NOOP")
			if strings.Contains(c.command, "FETCH") {
				d.expect("* 1 FETCH ...")
			} else if strings.HasPrefix(c.command, "MOVE") {
				d.expect("* OK [COPYUID ...")
			}
			d.expect("* BYE [UNAVAILABLE] The last command was not confirmed ...")
			d.end()
		})
	}
}

// A new command that forgets to name its change fails here.
func TestVerbsWaitAsTheTableSays(t *testing.T) {
	for _, v := range table() {
		if v.route == routeLocal || v.route == routeRefuse || strings.HasSuffix(v.name, "FETCH") {
			continue
		}
		t.Run(v.name, func(t *testing.T) {
			p := &replica{of: "b2"}
			if v.here() {
				p.of = "b1"
			}
			_, d := verbRig(t, &v, func(c *Config) { c.Replication = p })
			p.on.Store(true)
			lines := d.do(v.sample())
			if waited := p.takeChanges() != "" || p.confirmations.Load() > 0; waited != v.changes() {
				t.Errorf("%swaited: %t; %q", safety.If(!waited), waited, lines)
			}
		})
	}
}

func TestPipelinedChangesShareAWait(t *testing.T) {
	for command, n := range map[string]int{"STORE 1 +FLAGS (x)": maxPipelined, "SUBSCRIBE Work": 20} {
		t.Run(command, func(t *testing.T) {
			p, began := &replica{}, time.Now()
			r, d := changeCase{server: "b1", open: "SELECT INBOX"}.start(t, p)
			var pipeline strings.Builder
			for i := range n {
				fmt.Fprintf(&pipeline, "x%d %s\r\n", i, command)
			}

			thaw := r.stubs["b1"].freeze()
			d.raw(pipeline.String())
			if n == maxPipelined {
				eventually(t, "all commands are queued", func() bool {
					c := r.connsAt("b1")[0]
					c.mu.Lock()
					defer c.mu.Unlock()
					return len(c.queue) == n
				})
			}
			thaw()

			for i := range n {
				d.expect(fmt.Sprintf("x%d OK ...", i))
			}
			if got := p.takeChanges(); got == "" || strings.Count(got, ";") > int(time.Since(began)/maxOwedFor) {
				t.Errorf("waited for %q", got)
			}
		})
	}
}

func TestSlowPipelineGetsResponses(t *testing.T) {
	p := &replica{of: "b1"}
	p.on.Store(true)
	inVirtualTime(t, rigOptions{config: []func(*Config){func(c *Config) { c.Replication = p }}}, func(t *testing.T, r *rig) {
		d := r.login("A", "alice")
		d.do("SELECT INBOX")
		r.stubs["b1"].fail("EXPUNGE", "LATERTAG OK done")
		r.stubs["b1"].fail("UID_EXPUNGE", "hang")
		d.patience = 10 * time.Minute
		d.send("x STORE 1 +FLAGS (x)\r\ny EXPUNGE\r\nz UID EXPUNGE 1")
		d.expect("x OK ...")
		r.stubs["b1"].hangUp()
	})
}

// The client may wait for a response before it completes its next command, or the backend may take long with that.
func TestChangeDoesNotWaitForOtherCommands(t *testing.T) {
	for _, first := range []string{"STORE 1 +FLAGS (x)", "SUBSCRIBE Work"} {
		for _, next := range []string{"SEARCH ALL\r\n", "SETMETADATA Work (/shared/comment {3+}\r\n", "STORE 1 ANNOTATION (/comment (value.priv {3+}\r\n", "NOO"} {
			t.Run(first+" "+next, func(t *testing.T) {
				r, d := changeCase{server: "b1", open: "SELECT INBOX"}.start(t, &replica{})
				r.stubs["b1"].fail("SEARCH", "hang")
				d.raw("x " + first + "\r\ny " + next)
				d.expect("x OK ...")
				r.stubs["b1"].hangUp()
				d.conn.Close()
			})
		}
	}
}

func TestCompressedSessionGetsByeForAnUnconfirmedChange(t *testing.T) {
	_, d := changeCase{server: "b1", open: "SELECT INBOX"}.start(t, &replica{confirm: context.DeadlineExceeded})
	d.do("COMPRESS DEFLATE")
	d.r = bufio.NewReader(flate.NewReader(d.r))
	out, _ := flate.NewWriter(d.conn, flate.BestSpeed)
	fmt.Fprint(out, "x EXPUNGE\r\n")
	out.Flush()
	d.expect("* BYE [UNAVAILABLE] The last command was not confirmed ...")
}

func TestMailNamesTheOtherChanges(t *testing.T) {
	for name, want := range map[string]string{"append": "", "multiappend": "user:user.alice", "move over quota": "mailbox:user.alice"} {
		p := &replica{}
		_, d := allWrites()[name].send(t, p)
		d.until("y")
		if got := p.takeChanges(); got != want {
			t.Errorf("%s waited for %q, want %q", name, got, want)
		}
	}
}
