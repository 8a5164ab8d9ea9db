package imap

import (
	"fmt"
	"strings"
	"testing"

	"murder/test/kit/safety"
)

// The text of a literal is nobody's command, whatever command it belongs to and whoever refuses that: no backend is sent one
// for which it has not asked, and what is refused here is skipped.
func TestLiteralIsNoCommand(t *testing.T) {
	const trap = "x CREATE trap\r\n"
	for _, cmd := range []string{
		`APPEND INBOX (\Seen `, `APPEND INBOX (\Seen) `, "APPEND nosuch ", "APPEND ", "APPEND INBOX CATENATE (FOO ", `APPEND INBOX CATENATE (URL "/x;UID=1" TEXT `,
		`STORE 1 +FLAGS (\Seen `, "FETCH ", "FETCH 1 (FLAGS ", "FETCH 1 BODY[HEADER.FIELDS (", "UID FETCH 1 BODY[] ", "SEARCH TEXT ", "SORT (", "SORT (DATE) UTF-8 TEXT ",
		"EXPUNGE ", "COPY 1 ", "STATUS INBOX (", "STATUS ", "SELECT INBOX (", `LIST "" * RETURN (STATUS (`, "GETMETADATA INBOX ", "ID (", "NOOP ", "IDLE ", "FOO ", "", " ", "UID ",
	} {
		for _, size := range []int{len(trap), 1<<32 + len(trap)} {
			t.Run(fmt.Sprintf("%s{%d+}", cmd, size), func(t *testing.T) {
				inVirtualTime(t, rigOptions{}, func(t *testing.T, r *rig) {
					d := r.login("A", "alice")
					d.send("s SELECT INBOX")
					d.until("s")
					for _, text := range []string{"b " + cmd, cmd, "( " + cmd} { // with a tag, without, and with a wrong one
						d.raw(fmt.Sprintf("%s{%d+}\r\n%s\r\n", text, size, trap))
						if size > maxLiteral {
							d.conn.Close() // within the literal
							break
						}
						d.send("n NOOP")
						for _, line := range d.until("n") {
							if strings.HasPrefix(line, "x ") {
								t.Errorf(safety.Violation+"the literal is answered: %q", line)
							}
						}
					}
					for _, b := range r.stubs {
						for _, seen := range b.commands() {
							if strings.Contains(seen, "+}\r\n") || strings.Contains(seen, ": CREATE") {
								t.Errorf(safety.Violation+"%s was sent %q", b.name, seen)
							}
						}
					}
				})
			})
		}
	}
}

// A client that does not say DONE, but begins a command, is not misunderstood.
func TestLiteralInsteadOfDone(t *testing.T) {
	r := newRig(t)
	d := r.login("A", "alice")
	d.send("i IDLE")
	d.expect("+ idling")
	d.raw("a APPEND INBOX {15+}\r\nx CREATE trap\r\n\r\nn NOOP\r\n")
	d.expect("i BAD ...")
	d.expect("n OK ...")
}

// Cyrus takes the next commands for the rest of a date that does not end, and answers with the line breaks that a URL holds:
// neither is sent one.
func TestBrokenStringStaysHere(t *testing.T) {
	r := newRig(t)
	d := r.login("A", "alice")
	d.send("s SELECT INBOX")
	d.until("s")
	for _, cmd := range []string{
		`APPEND INBOX "01-Feb`, `APPEND INBOX "01-Feb {4+}` + "\r\nabcd", `APPEND INBOX (\Seen) "`, "APPEND {5+}\r\nINBOX \"01-Feb", `REPLACE 1 INBOX "01-Feb`,
		"APPEND INBOX {4+}\r\nabcd \"01-Feb", "APPEND INBOX CATENATE (TEXT {4+}\r\nabcd) \"01-Feb", "APPEND INBOX CATENATE (URL {6+}\r\n/x\r\ny )",
	} {
		d.send("x " + cmd)
		d.expect("x BAD ...")
		d.send("n NOOP")
		d.until("n")
	}
	for _, b := range r.stubs {
		for _, seen := range b.commands() {
			if strings.Contains(seen, `"01-`) || strings.Contains(seen, "URL") {
				t.Errorf("%s was sent %q", b.name, seen)
			}
		}
	}
}

// A backend may quote in its refusal what the client has announced. No literal follows.
func TestQuotedAnnouncement(t *testing.T) {
	r := newRig(t)
	d := r.login("A", "alice")
	d.send("s SELECT INBOX")
	d.until("s")
	for _, size := range []string{"21", "21+", "99999999999999999999"} {
		said := "Invalid option {" + size + "}"
		for _, long := range []string{"", strings.Repeat("long ", 20000)} {
			r.stubs["b1"].fail("SEARCH", "* NO "+long+said+`\nTAG BAD `+said)
			d.send("x SEARCH RETURN (y")
			d.expect("* NO " + long + said)
			d.expect("x BAD " + said)
			d.send("n NOOP")
			d.expect("n OK ...")
		}
	}
}

// A message that is put together from parts elsewhere is not sent to a server that has refused it: it would take each line for a
// command.
func TestRefusedPartsAreNoCommands(t *testing.T) {
	r := newRig(t)
	d := r.login("A", "alice")
	d.raw("a APPEND INBOX {15+}\r\nx CREATE trap\r\n\r\n")
	d.until("a")
	d.send("b SELECT INBOX")
	d.until("b")
	b2 := r.stubs["b2"]
	b2.fail("APPEND{", "TAG NO [NOPERM] no right to insert")
	d.send(`c APPEND "Shared Folders/shared" CATENATE (URL "/INBOX/;UID=4")`)
	d.expect("c NO [NOPERM]...")
	d.send(`e STATUS "Shared Folders/shared" (MESSAGES)`)
	d.expect("* STATUS ...")
	d.expect("e OK ...")
	for _, seen := range b2.commands() {
		if strings.Contains(seen, "CREATE") {
			t.Errorf(safety.Violation+"a line of the message was a command: %q", seen)
		}
	}
}

// Whatever way a client writes an argument, a backend reads no second command in it.
func TestNoCommandWithinACommand(t *testing.T) {
	r := newRig(t)
	d := r.login("A", "alice")
	for i, cmd := range []string{
		"APPEND ~{5+}\r\nINBOX LOCALDELETE trap\r\n",
		"APPEND ~{5+}\r\nINBOX {2+}\r\nhi\r\n",
		"APPEND ~x{5+}\r\nINBOX LOCALDELETE trap\r\n",
		`LIST "" INBOX RETURN (METADATA {41+}` + "\r\n(/private/comment)\r\nz LOCALDELETE trap2)\r\n",
		`LIST "" INBOX RETURN (STATUS {35+}` + "\r\n(MESSAGES)\r\nz LOCALDELETE trap34567)\r\n",
		"CREATE new ({20+}\r\nX\r\nz LOCALDELETE tra x)\r\n",
		"CREATE new (X {24+}\r\n(X)\r\nz LOCALDELETE trap34)\r\n",
	} {
		d.raw(fmt.Sprintf("t%d %s", i, cmd))
		d.send(fmt.Sprintf("n%d NOOP", i))
		d.until(fmt.Sprintf("n%d", i))
	}
	for _, b := range r.stubs {
		for _, seen := range b.commands() {
			_, command, _ := strings.Cut(seen, ": ")
			if strings.HasPrefix(command, "LOCALDELETE") || strings.Contains(command, "~") {
				t.Errorf(safety.Violation+"%s was sent %q", b.name, seen)
			}
		}
	}
}
