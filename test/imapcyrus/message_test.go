//go:build cyrus

package imapcyrus

import (
	"bufio"
	"compress/flate"
	"errors"
	"fmt"
	"io"
	"net"
	"slices"
	"strings"
	"syscall"
	"testing"
	"time"

	"murder/test/cyrus"
	"murder/test/kit/imapline"
)

func TestMessages(t *testing.T) {
	e, d := at(t, "erin"), direct(t, world.Be1, "erin")
	shared := direct(t, world.Be2, "cyrus")
	shared.ok("CREATE pool")
	shared.ok("SETACL pool anyone lrswipte")
	const pool = `"Shared Folders/pool"`
	t.Run("85 APPEND in every form", func(t *testing.T) {
		m := message("literal")
		for _, c := range []*client{e, d} {
			c.do("OK [APPENDUID ...", "APPEND INBOX {%d+}\r\n%s", len(m), m)
			c.do("OK [APPENDUID ...", "APPEND INBOX (\\Seen $x) \"01-Feb-2026 10:00:00 +0000\" {%d+}\r\n%s", len(m), m)
			c.do("OK [APPENDUID ...:...", "APPEND INBOX {%d+}\r\n%s {%d+}\r\n%s {%d+}\r\n%s", len(m), m, len(m), m, len(m), m)
			c.do("OK [APPENDUID ...", "APPEND INBOX ~{%d+}\r\n%s", len(m), m)
		}
		// A literal that is asked for, and what is said of the place.
		var place []string
		for _, c := range []*client{e, d} {
			tag, err := c.Send("APPEND INBOX (\\Draft) {%d}", len(m))
			if err != nil {
				t.Fatal(err)
			}
			if line, err := c.Line(5 * time.Second); err != nil || !strings.HasPrefix(line, "+ ") {
				t.Fatalf("%q %v", line, err)
			}
			if err := c.Raw(m + "\r\n"); err != nil {
				t.Fatal(err)
			}
			r, err := c.Answer(tag)
			if err != nil || !like("[APPENDUID ...] Completed", r.Text) {
				t.Fatalf("%+v %v", r, err)
			}
			place = strings.Fields(strings.Trim(strings.Split(r.Text, "]")[0], "["))
			has(t, c.ok("STATUS INBOX (UIDVALIDITY)"), "* STATUS INBOX (UIDVALIDITY "+place[1]+")")
			c.ok("EXAMINE INBOX")
			has(t, c.ok("UID FETCH %s (FLAGS BODY.PEEK[])", place[2]), "* ... FETCH (FLAGS (...\\Draft) UID "+place[2]+" BODY[] ..."+m+")")
			c.ok("UNSELECT")
		}
		for _, odd := range []string{"APPEND INBOX {0+}\r\n", "APPEND INBOX (\\Seen", "APPEND INBOX {3+}\r\nabc {x}"} {
			r, err := at(t, "erin").Conn.Do("%s", odd)
			s, err2 := direct(t, world.Be1, "erin").Conn.Do("%s", odd)
			if (err == nil) != (err2 == nil) || r.Status != s.Status {
				t.Errorf("%q: %+v %v, at the backend %+v %v", odd, r, err, s, err2)
			}
		}
		e.do("NO [TRYCREATE] ...", "APPEND nosuch {5}")
		e.ok("NOOP")
	})
	t.Run("90 91 COPY to another server", func(t *testing.T) {
		e.ok("CREATE From")
		e.append("From", message("m1"), message("m2"), message("m3"), message("m4"), message("m5"))
		e.ok("SELECT From")
		e.ok(`STORE 1,3 +FLAGS.SILENT (\Deleted)`)
		e.ok("EXPUNGE")
		e.do("OK [COPYUID ... 2,4:5 1:3] ...", "COPY 1:3 %s", pool)
		from := e.ok("FETCH 1:3 (FLAGS INTERNALDATE BODY.PEEK[])")
		e.ok("SELECT %s", pool)
		for i, l := range e.ok("FETCH 1:3 (FLAGS INTERNALDATE BODY.PEEK[])") {
			strip := strings.NewReplacer(`\Recent `, "", ` \Recent`, "")
			if strip.Replace(l) != strip.Replace(from[i]) {
				t.Errorf("%q\n%q", l, from[i])
			}
		}
		e.ok("SELECT From")
		e.ok("UID COPY 999 %s", pool)
		e.do("NO [TRYCREATE]...", "COPY 1 nosuch")
	})
	t.Run("92 93 MOVE to another server", func(t *testing.T) {
		lines := e.ok("UID MOVE 2 %s", pool)
		has(t, lines, "* OK [COPYUID ... 2 4]...")
		has(t, lines, "* 1 EXPUNGE")
		has(t, e.ok("STATUS %s (MESSAGES)", pool), "...MESSAGES 4...")
		e.append("Shared Folders/shared", message("fixed"))
		e.ok("SELECT \"Shared Folders/shared\"")
		inboxes := func() string { return strings.Join(e.ok("STATUS INBOX (MESSAGES UIDNEXT)"), "") }
		before := inboxes()
		e.do("NO [NOPERM]...", "MOVE 1 INBOX")
		if now := inboxes(); now != before {
			t.Errorf("%q, then %q", before, now)
		}
		has(t, e.ok("FETCH 1 FLAGS"), "* 1 FETCH (FLAGS (...))")
		hasNot(t, e.ok("FETCH 1 FLAGS"), "...Deleted...")
		e.ok("SELECT From")
		has(t, e.ok("FETCH 1:* UID"), "* 2 FETCH...")
	})
	t.Run("94 over quota", func(t *testing.T) {
		shared.ok("CREATE small")
		shared.ok("SETACL small anyone lrswip")
		shared.ok("SETQUOTA small (STORAGE 0)")
		e.do("NO [OVERQUOTA]...", `COPY 1:2 "Shared Folders/small"`)
		has(t, shared.ok("STATUS small (MESSAGES)"), "...MESSAGES 0...")
	})
	t.Run("98 within one server", func(t *testing.T) {
		e.ok("CREATE To")
		e.do("OK [COPYUID ... 4 1]...", "COPY 1 To")
		has(t, e.ok("UID MOVE 5 To"), "* OK [COPYUID ... 5 2]...")
	})
	t.Run("100 REPLACE", func(t *testing.T) {
		m := message("replacement")
		has(t, e.ok("REPLACE 1 %s {%d+}\r\n%s", pool, len(m), m), "* OK [APPENDUID ...")
		has(t, e.ok("STATUS From (MESSAGES)"), "...MESSAGES 0...")
		has(t, e.ok("STATUS %s (MESSAGES)", pool), "...MESSAGES 5...")
		e.ok("SELECT To")
		has(t, e.ok("UID REPLACE 1 To {%d+}\r\n%s", len(m), m), "* 1 EXPUNGE")
		has(t, e.ok("UID SEARCH SUBJECT replacement"), "* SEARCH 3")
		last := "*"
		if cyrus.AtLeast(t, 3, 10) { // it has its own REPLACE, which takes only a number (imapd.c, cmdloop)
			last = "2"
		}
		e.ok("REPLACE %s To {%d+}\r\n%s", last, len(m), m)
		has(t, e.ok("UID SEARCH SUBJECT replacement"), "* SEARCH 4")
	})
	t.Run("89 CATENATE", func(t *testing.T) {
		e.ok("CREATE Parts")
		e.append("Parts", message("part"))
		head := "Subject: whole\r\n\r\n"
		e.do("OK [APPENDUID...", "APPEND %s CATENATE (TEXT {%d+}\r\n%s URL \"/Parts/;UID=1/;SECTION=TEXT\" TEXT {3+}\r\nend)", pool, len(head), head)
		e.ok("SELECT %s", pool)
		has(t, e.ok("FETCH 6 BODY.PEEK[TEXT]"), "...\r\nbody of part\r\nend)")
		e.do("NO [BADURL ...", "APPEND %s CATENATE (URL \"/Parts/;UID=99/;SECTION=TEXT\")", pool)
		e.do("OK [APPENDUID...", "APPEND Parts CATENATE (URL \"/Parts/;UID=1\" TEXT {3+}\r\nend)")
		has(t, e.ok("STATUS %s (MESSAGES)", pool), "...MESSAGES 6...")
	})
	t.Run("101 102 103 searches", func(t *testing.T) {
		e.ok("SELECT Parts")
		has(t, e.ok("SEARCH RETURN (ALL) TEXT {4+}\r\nbody"), `* ESEARCH (TAG "t...") ALL 1:2`)
		quickOnce(t, time.Second, "NOOP after a refused literal", func() {
			e.do("BAD...", "SEARCH BADKEY {70000}")
			e.ok("NOOP")
		})
		lines := e.ok(`ESEARCH IN (mailboxes ("Parts" %s)) RETURN (ALL COUNT) TEXT "body"`, pool)
		has(t, lines, `* ESEARCH (TAG "t..." MAILBOX Parts UIDVALIDITY ...) UID ...ALL 1:2...`)
		has(t, lines, `* ESEARCH (TAG "t..." MAILBOX "Shared Folders/pool" UIDVALIDITY ...) UID ...ALL 1:...`)
		has(t, e.ok("FETCH 1 FLAGS"), "* 1 FETCH...") // still selected
	})
	t.Run("CATENATE on another backend equals CATENATE on the same", func(t *testing.T) {
		e, d := at(t, "erin"), direct(t, world.Be1, "erin")
		const from = "Anh&AOQ-nge"
		e.ok("CREATE %s", from)
		e.append(from, message("part"))
		for _, part := range []string{`URL "/Anh%C3%A4nge/;UID=1"`, `URL "Parts;UID=1;PARTIAL=1.3"`, `URL ";UID=1"`, `URL "/Parts/;UID=1/;PARTIAL=5"`,
			`URL "/Parts/;UID=1/;PARTIAL=5000.2"`, "TEXT ~{3+}\r\na\x00b"} {
			stored := func(c *client, to string) string {
				const head = "Content-Transfer-Encoding: binary\r\n\r\nx"
				c.ok("SELECT %s", from)
				c.ok("APPEND %s CATENATE (TEXT {%d+}\r\n%s %s)", to, len(head), head, part)
				c.ok("SELECT %s", to)
				_, body, _ := strings.Cut(strings.Join(c.ok("FETCH * BODY.PEEK[]"), ""), "BODY[]")
				return body
			}
			if ours, want := stored(e, pool), stored(d, from); ours != want || want == "" {
				t.Errorf("%q: got %q, want %q", part, ours, want)
			}
		}
		e.do("NO [BADURL ...", `APPEND %s CATENATE (URL "/Parts/;UID=1/;SECT=1")`, pool)
		e.ok(`REPLACE 1 %s CATENATE (URL "/Parts/;UID=1")`, pool)
		e.ok(`REPLACE 1 %s CATENATE (URL "/Shared%%20Folders/pool/;UID=2")`, from)
	})
	t.Run("searches use the session's sequence numbers and saved result", func(t *testing.T) {
		e, d := at(t, "erin"), direct(t, world.Be1, "erin")
		e.ok("CREATE Searched")
		e.append("Searched", message("part"))
		e.append("Searched", message("part"))
		e.ok("SELECT Searched")
		d.ok("SELECT Searched")
		d.ok(`STORE 1 +FLAGS (\Deleted)`)
		d.ok("CLOSE")
		has(t, e.ok("ESEARCH IN (selected inboxes) 2"), `* ESEARCH (TAG "t..." MAILBOX Searched UIDVALIDITY ...) UID ALL 2`)
		if lines := strings.Join(e.ok("ESEARCH IN (mailboxes Searched) RETURN (COUNT) DRAFT"), ""); strings.Contains(lines, "ESEARCH") {
			t.Errorf("without a match: %s", lines)
		}
		if !strings.Contains(strings.Join(e.ok("CAPABILITY"), ""), "SEARCHRES") {
			return
		}
		e.ok("ESEARCH RETURN (SAVE) SUBJECT {4+}\r\npart")
		has(t, e.ok("ESEARCH IN (selected) UID $"), "* ESEARCH ... UID ALL 2")
		e.ok("SEARCH RETURN (SAVE) DRAFT")
		e.ok("MOVE $ %s", pool)
	})
	t.Run("104 108 IDLE and news", func(t *testing.T) {
		other := direct(t, world.Be1, "erin")
		tag, err := e.Send("IDLE")
		if err != nil {
			t.Fatal(err)
		}
		if line, err := e.Line(imapline.Timeout); err != nil || !strings.HasPrefix(line, "+ ") {
			t.Fatal(line, err)
		}
		other.append("Parts", message("news"))
		for line := ""; line != "* 3 EXISTS"; { // before DONE, which would bring it in any case
			if line, err = e.Line(imapline.Timeout); err != nil {
				t.Fatal("no news during IDLE: ", err)
			}
		}
		if err := e.Raw("DONE\r\n"); err != nil {
			t.Fatal(err)
		}
		r, err := e.Answer(tag)
		if err != nil || r.Status != "OK" {
			t.Fatal(r, err)
		}
		other.append("Parts", message("more news"))
		e.ok("STATUS %s (MESSAGES)", pool)
		has(t, e.ok("NOOP"), "* 4 EXISTS")
		// What another session removes has its number until a command that names none.
		other.ok("SELECT Parts")
		other.ok(`STORE 2 +FLAGS.SILENT (\Deleted)`)
		other.ok("EXPUNGE")
		hasNot(t, e.ok("FETCH 1:4 UID"), "...EXPUNGE")
		hasNot(t, e.ok("STORE 1 +FLAGS (x)"), "...EXPUNGE")
		e.ok("STATUS %s (MESSAGES)", pool)
		has(t, append(e.ok("NOOP"), e.ok("FETCH 1 UID")...), "* 2 EXPUNGE")
		has(t, e.ok("FETCH 1:* UID"), "* 3 FETCH...")
	})
	t.Run("a mailbox is deleted while it is selected", func(t *testing.T) {
		// Cyrus: with delete_mode immediate the sessions of that mailbox end, without a word. A command would race with that.
		reader := bereft(at(t, "erin"), direct(t, world.Be1, "erin"), "Doomed")
		eventually(t, "the frontend has lost the connection", func() bool {
			out, err := world.Cluster.Murderctl(t.Context(), "f1", "session", "list", "--user", "erin")
			return err == nil && strings.Count(string(out), "Doomed") == strings.Count(string(out), "Doomed (detached)")
		})
		_, _ = reader.Send("NOOP") // the session may have been closed already
		if line, err := reader.Line(imapline.Timeout); !strings.HasPrefix(line, "* BYE [UNAVAILABLE] ") {
			t.Errorf("the session ends with %q, %v", line, err)
		}
		if line, err := reader.Line(imapline.Timeout); !errors.Is(err, io.EOF) && !errors.Is(err, syscall.ECONNRESET) {
			t.Errorf("after BYE comes %q, %v", line, err)
		}

		if !cyrus.AtLeast(t, 3, 6) { // a delayed deletion ends them too (mailbox.c, mailbox_rename_cleanup)
			return
		}
		// Else they go on, and hear through the frontend what the server says.
		var told [2][]string
		for i, reader := range []*client{at(t, "carol"), direct(t, world.Be2, "carol")} {
			bereft(reader, direct(t, world.Be2, "carol"), fmt.Sprint("Doomed", i)) // of those deleted within a second Cyrus keeps one of a name
			for _, cmd := range []string{"NOOP", "FETCH 1 FLAGS", "NOOP"} {
				r, err := reader.Do("%s", cmd)
				if err != nil {
					t.Fatal(err)
				}
				told[i] = append(append(told[i], r.Lines...), r.Status)
			}
		}
		if !slices.Equal(told[0], told[1]) {
			t.Errorf("%q, at the server %q", told[0], told[1])
		}
	})
}

// bereft returns reader when he has selected a mailbox, and its owner has deleted it.
func bereft(reader, owner *client, name string) *client {
	owner.ok("CREATE %s", name)
	owner.append(name, message("doomed"))
	reader.ok("SELECT %s", name)
	owner.ok("DELETE %s", name)
	return reader
}

// 17: a message of 10 MB, compressed.
func TestCompress(t *testing.T) {
	body := "Subject: big\r\n\r\n" + strings.Repeat(strings.Repeat("0123456789abcdef", 4)+"\r\n", 160_000)
	c := at(t, "erin")
	c.ok("CREATE Big")
	c.ok("APPEND Big {%d+}\r\n%s", len(body), body)
	nc, err := net.Dial("tcp", world.F1)
	if err != nil {
		t.Fatal(err)
	}
	defer nc.Close()
	nc.SetDeadline(time.Now().Add(30 * time.Second))
	r := bufio.NewReader(nc)
	expect := func(prefix string) string {
		t.Helper()
		for {
			line, err := r.ReadString('\n')
			if err != nil {
				t.Fatal(prefix, err)
			}
			if strings.HasPrefix(line, prefix) {
				return line
			}
		}
	}
	fmt.Fprintf(nc, "a LOGIN erin %s\r\nb COMPRESS DEFLATE\r\n", Password)
	expect("b OK")
	z, _ := flate.NewWriter(nc, 1)
	r = bufio.NewReader(flate.NewReader(nc))
	say := func(line string) { io.WriteString(z, line+"\r\n"); z.Flush() }
	say("c SELECT Big")
	expect("c OK")
	say("d FETCH 1 BODY.PEEK[]")
	expect("* 1 FETCH")
	got := make([]byte, len(body))
	if _, err := io.ReadFull(r, got); err != nil || string(got) != body {
		t.Fatal("body differs", err)
	}
	expect("d OK")
	say("e COMPRESS DEFLATE")
	expect("e NO [COMPRESSIONACTIVE]")
}
