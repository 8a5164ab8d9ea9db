//go:build cyrus

package cyrus

import (
	"bufio"
	"encoding/base64"
	"errors"
	"fmt"
	"io"
	"net"
	"net/http"
	"strings"
	"testing"
	"time"

	"github.com/xdg-go/scram"

	"murder/cluster/admin"
	"murder/test/kit/imapline"
	"murder/test/kit/loopback"
)

// helpDesk is a site as backends.md configures it. f1 keeps backend connections warm, and f2 has backends check passwords.
type helpDesk struct {
	*murder
	nntp string
}

func TestHelpDesk(t *testing.T) {
	t.Parallel()
	n, err := loopback.Claim()
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { n.Release() })
	h := helpDesk{nntp: n.Host(21) + ":1119"}
	h.murder = newDocumented(t, 2, "--frontends", "2", "--set", "users.pause=1ms", "--set", "users.failures=1000", "--set", "f1/imap.warm_for=1m",
		"--set", "f1/users.master_separator=*", "--set", fmt.Sprintf("f1/nntp.listen=[%q]", h.nntp),
		"--set", "f2/users.passthrough=true", "--set", "f2/users.file=", "--set", "f2/users.remember=5m", "--set", "move.settle=0s")
	root := signOn(t, h.Node("be1"), h.Admin())
	for _, name := range []string{"user.u1", "user.u2", "user.u3", "user.u3.Sent"} {
		ok(t, root, "CREATE %s", name)
	}
	root.Close()
	t.Run("undelete a folder", h.undeleteFolder)
	t.Run("undelete a user", h.undeleteUser)
	t.Run("rename a locked user", h.renameLocked)
	t.Run("lock", h.lock)
}

func (h helpDesk) renameLocked(t *testing.T) {
	root := signOn(t, h.Node("be1"), h.Admin())
	ok(t, root, "CREATE user.u7")
	ok(t, root, "CREATE user.u7.Sent")
	h.expect(t, "c1", true, "user lock u7 --reason phished")

	ok(t, root, "RENAME user.u7 user.u4")
	h.push(t, h.Node("be1")) // see TestRenameLosesThePartition

	h.expect(t, "c1", true, "user unlock u7", "u7 is unlocked")
	h.expect(t, "c1", true, "user unlock u4", "u4 is unlocked")
	ok(t, h.login(t, "u4"), "SELECT INBOX.Sent")
}

// expect runs murderctl, and checks whether it succeeds and what it prints.
func (h helpDesk) expect(t *testing.T, node string, succeeds bool, line string, want ...string) {
	t.Helper()
	out, err := h.cluster.Murderctl(t.Context(), node, strings.Fields(line)...)
	text := fmt.Sprint(string(out), err)
	for _, part := range want {
		if !strings.Contains(text, part) {
			t.Errorf("%s: %q is not in: %s", line, part, text)
		}
	}
	if (err == nil) != succeeds {
		t.Fatalf("%s: %s", line, text)
	}
}

func (h helpDesk) store(t *testing.T, c *imapline.Conn, folders ...string) {
	t.Helper()
	for _, folder := range folders {
		if err := c.Append(folder, "Subject: kept\r\n\r\ntext of "+folder+"\r\n"); err != nil {
			t.Fatal(err)
		}
	}
}

func (h helpDesk) wantStored(t *testing.T, user, folder, original string) {
	t.Helper()
	c := h.login(t, user)
	defer c.Close()
	ok(t, c, "SELECT %s", imapline.Quote(folder))
	if got := fmt.Sprint(ok(t, c, "FETCH 1 BODY[TEXT]")); !strings.Contains(got, "text of "+original+"\r\n") {
		t.Errorf("%s of %s has %s", folder, user, got)
	}
}

func (h helpDesk) undeleteFolder(t *testing.T) {
	const parent, child = "INBOX.Entw&APw-rfe", "INBOX.Entw&APw-rfe.2025"
	c := h.login(t, "u2")
	ok(t, c, "CREATE %s", parent)
	ok(t, c, "CREATE %s", child)
	h.store(t, c, parent, child)
	ok(t, c, "DELETE %s", child)
	ok(t, c, "DELETE %s", parent)
	h.expect(t, "f1", true, "mailbox show user.u2.Entwürfe", "keeps it as DELETED.user.u2.Entw&APw-rfe.", "murderctl mailbox undelete 'user.u2.Entw&APw-rfe'")
	h.expect(t, "f1", false, "mailbox restore-record user.u2.Entwürfe --yes", "does not have", "mailbox undelete")
	h.expect(t, "c1", false, "mailbox undelete user/u2/Entwürfe", "user.u2.Entw&APw-rfe.2025 comes back")
	h.gone(t, "user.u2.Entw&APw-rfe")
	h.expect(t, "c1", true, "mailbox undelete user/u2/Entwürfe --yes")
	h.wantStored(t, "u2", parent, parent)
	h.wantStored(t, "u2", child, child)
	h.expect(t, "c1", false, "mailbox undelete u2 --yes", "no deleted copy")
	h.expect(t, "f2", true, "events --kind admin", "was undeleted (2 folders")
	h.push(t, h.Node("be1")) // see TestRenameLosesThePartition
}

func (h helpDesk) undeleteUser(t *testing.T) {
	c := h.login(t, "u3")
	h.store(t, c, "INBOX", "INBOX.Sent")
	c.Close()
	root := signOn(t, h.Node("be1"), h.Admin())
	remove := func() {
		ok(t, root, "SETACL user.u3 %s lxa", h.Admin())
		ok(t, root, "DELETE user.u3")
	}
	remove()
	h.expect(t, "c1", false, "mailbox undelete user.u3.Sent --yes", "has no inbox")
	h.expect(t, "c1", true, "mailbox undelete U3 --yes")
	h.wantStored(t, "u3", "INBOX", "INBOX")
	h.wantStored(t, "u3", "INBOX.Sent", "INBOX.Sent")
	h.arrives(t, "u3", "after the undelete")

	remove()
	ok(t, root, "CREATE user.u3") // as autocreate does at the next login
	h.expect(t, "c1", false, "mailbox undelete u3 --yes", "never overwritten", "--to user.u3.Recovered")
	h.expect(t, "c1", true, "mailbox undelete u3 --to user.u3.Recovered --yes")
	h.wantStored(t, "u3", "INBOX.Recovered", "INBOX")
	h.wantStored(t, "u3", "INBOX.Recovered.Sent", "INBOX.Sent")
	h.push(t, h.Node("be1")) // see TestRenameLosesThePartition
}

// lineClient logs in with any protocol that has lines.
type lineClient struct {
	net.Conn
	lines *bufio.Reader
}

func dialLines(t *testing.T, addr, greeting string) lineClient {
	t.Helper()
	conn, err := net.Dial("tcp", addr)
	if err == nil {
		t.Cleanup(func() { conn.Close() })
		err = conn.SetDeadline(time.Now().Add(2 * time.Minute))
	}
	if err != nil {
		t.Fatal(err)
	}
	c := lineClient{conn, bufio.NewReader(conn)}
	c.await(greeting)
	return c
}

// await returns the first line that begins with one of the prefixes, or "" at the end of the connection.
func (c lineClient) await(prefixes ...string) string {
	for {
		line, err := c.lines.ReadString('\n')
		for _, p := range prefixes {
			if strings.HasPrefix(line, p) {
				return line
			}
		}
		if err != nil {
			return ""
		}
	}
}

func (c lineClient) ask(command string, prefixes ...string) string {
	fmt.Fprintf(c, "%s\r\n", command)
	return c.await(prefixes...)
}

// logins tries each way to reach the mail of u1, and returns the connections of those that were admitted.
func (h helpDesk) logins(t *testing.T) (admitted map[string]io.Reader, tried int) {
	admitted = map[string]io.Reader{}
	b64 := func(text string) string { return base64.StdEncoding.EncodeToString([]byte(text)) }
	try := func(name, addr, greeting, success string, talk func(lineClient) string) {
		c := dialLines(t, addr, greeting)
		if tried++; strings.HasPrefix(talk(c), success) {
			admitted[name] = c.lines
		}
	}
	pw, plain := h.Password(), b64("\x00u1\x00"+h.Password())
	for name, command := range map[string]string{
		"f1 LOGIN": "LOGIN u1 " + pw, "f1 other spelling": `LOGIN " U1" ` + pw, "f1 PLAIN": "AUTHENTICATE PLAIN " + plain,
		"f1 administrator": "AUTHENTICATE PLAIN " + b64("u1\x00"+h.Admin()+"\x00"+pw), "f1 separator": `LOGIN "u1*` + h.Admin() + `" ` + pw,
		"f2 passthrough": "LOGIN u1 " + pw,
	} {
		try(name, h.cluster.Addr(name[:2], "imap"), "* OK", "a OK", func(c lineClient) string { return c.ask("a "+command, "a ") })
	}
	try("SCRAM", h.cluster.Addr("f1", "imap"), "* OK", "a OK", func(c lineClient) string {
		client, err := scram.SHA256.NewClient("u1", pw, "")
		if err != nil {
			t.Fatal(err)
		}
		exchange, line := client.NewConversation(), c.ask("a AUTHENTICATE SCRAM-SHA-256", "a ", "+")
		for strings.HasPrefix(line, "+") {
			challenge, _ := base64.StdEncoding.DecodeString(strings.TrimSpace(line[1:])) // the outcome shows any error
			response, _ := exchange.Step(string(challenge))
			line = c.ask(b64(response), "a ", "+")
		}
		return line
	})
	try("POP3", h.cluster.Addr("f1", "pop3"), "+OK", "+OK", func(c lineClient) string { return c.ask("AUTH PLAIN "+plain, "+OK", "-ERR") })
	try("ManageSieve", h.cluster.Addr("f1", "sieve"), "OK", "OK", func(c lineClient) string {
		return c.ask(`AUTHENTICATE "PLAIN" "`+plain+`"`, "OK", "NO", "BYE")
	})
	try("NNTP", h.nntp, "20", "281", func(c lineClient) string {
		c.ask("AUTHINFO USER u1", "381")
		return c.ask("AUTHINFO PASS "+pw, "2", "4", "5")
	})
	return admitted, tried
}

// davStatus sends a request on a connection that is kept. The backends have no httpd, so only 401 says anything.
func (h helpDesk) davStatus(t *testing.T, client *http.Client) int {
	req, err := http.NewRequestWithContext(t.Context(), "PROPFIND", "http://"+h.cluster.Env("F1_DAV")+"/dav/calendars/user/u1/", nil)
	if err != nil {
		t.Fatal(err)
	}
	req.SetBasicAuth("u1", h.Password())
	req.Header.Set("Idempotency-Key", "1") // lets the client retry if the lock has closed the connection
	resp, err := client.Do(req)
	if err != nil {
		t.Fatal(err)
	}
	defer resp.Body.Close()
	if _, err := io.Copy(io.Discard, resp.Body); err != nil {
		t.Fatal(err)
	}
	return resp.StatusCode
}

func (h helpDesk) lock(t *testing.T) {
	dav := &http.Client{Transport: new(http.Transport)}
	defer dav.CloseIdleConnections()
	wantLogins := func(allowed bool) map[string]io.Reader {
		t.Helper()
		admitted, tried := h.logins(t)
		if allowed && len(admitted) != tried || !allowed && len(admitted) > 0 {
			t.Fatalf("%d of %d logins were admitted: %v", len(admitted), tried, admitted)
		}
		if status := h.davStatus(t, dav); (status != http.StatusUnauthorized) != allowed {
			t.Fatalf("HTTP status %d", status)
		}
		return admitted
	}
	wantClosed := func(sessions map[string]io.Reader) {
		t.Helper()
		for name, session := range sessions {
			if _, err := io.Copy(io.Discard, session); errors.As(err, new(net.Error)) && strings.Contains(err.Error(), "timeout") {
				t.Fatalf("%s: the session is still open", name)
			}
		}
	}
	warm := h.login(t, "u1")
	ok(t, warm, "SELECT INBOX")
	ok(t, warm, "LOGOUT")
	open, other := wantLogins(true), h.login(t, "u2")

	h.expect(t, "c2", false, "user lock nobody --reason typo", "has no mailbox")
	h.expect(t, "c2", true, "user lock U1 --reason phished", "u1 is locked")
	wantClosed(open)
	wantLogins(false)
	ok(t, other, "SELECT INBOX")
	h.arrives(t, "u1", "while locked")
	h.expect(t, "c1", false, "user status u1", "phished", "murderctl user unlock u1")

	h.expect(t, "c1", true, "move user u1 --to BE2 --now --yes")
	eventually(t, func() error {
		var d admin.Detail
		if err := h.ctl(&d, "mailbox", "show", "u1"); err != nil || d.Server != h.Node("be2").Server || d.State != "active" {
			return fmt.Errorf("not moved: %+v: %w", d.Mailbox, err)
		}
		return nil
	})
	if err := errors.Join(h.cluster.Stop("f2"), h.cluster.Start("f2"), h.cluster.AwaitWhole(t.Context())); err != nil {
		t.Fatal(err)
	}
	wantLogins(false)

	h.expect(t, "f1", true, "user unlock u1", "u1 is unlocked")
	h.cluster.AwaitEqual(t)
	open = wantLogins(true)
	h.expect(t, "f2", true, "user lock "+h.Admin()+" --reason left --force")
	wantClosed(map[string]io.Reader{"administrator": open["f1 administrator"], "separator": open["f1 separator"]})
	h.expect(t, "f2", true, "user unlock "+h.Admin())
}
