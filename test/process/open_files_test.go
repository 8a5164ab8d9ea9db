package process

import (
	"bufio"
	"fmt"
	"net"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"murder/test/kit/imapline"
)

func TestLowLimitOnOpenFiles(t *testing.T) {
	t.Parallel()
	ctx, c := smallSite(t)
	restartWithFewFiles(t, c)

	var clients []net.Conn
	leave := func() {
		for _, conn := range clients {
			conn.Close()
		}
	}
	defer leave()
	readUntil := func(conn net.Conn, prefix string) string {
		for in := bufio.NewReader(conn); ; {
			line, err := in.ReadString('\n')
			if succeed(t, err); strings.HasPrefix(line, prefix) {
				return line
			}
		}
	}
	crowd := func(service string, n int, refusal string) (admitted []net.Conn) {
		for range n {
			conn, err := net.Dial("tcp", c.Addr("f1", service))
			succeed(t, err)
			clients = append(clients, conn)
			conn.SetDeadline(time.Now().Add(time.Minute))
			if !strings.HasPrefix(readUntil(conn, ""), refusal) {
				admitted = append(admitted, conn)
			}
		}
		if len(admitted) == n {
			t.Fatalf("%s: no client got %q", service, refusal)
		}
		return admitted
	}
	doctorSays := func(id, want string) {
		await(t, ctx, "doctor on "+id, func() error {
			if out, _ := c.Murderctl(ctx, id, "doctor", "-o", "json"); !strings.Contains(string(out), want) {
				return fmt.Errorf("want %q in %s", want, out)
			}
			return nil
		})
	}

	doctorSays("c1", "the limit on open files is 256")
	awaitInLog(t, ctx, filepath.Join(c.Dir, "f1.out"), "the limit on open files is 256")
	users := crowd("imap", 260, "* BYE [UNAVAILABLE]")
	if len(users) < 50 {
		t.Errorf("only %d clients were admitted", len(users))
	}
	for _, conn := range users {
		fmt.Fprint(conn, "a LOGIN u1 labpass\r\nb SELECT INBOX\r\n")
		if line := readUntil(conn, "b "); !strings.HasPrefix(line, "b OK") {
			t.Fatalf("an admitted client got %q", line)
		}
	}
	crowd("pop3", 30, "-ERR [SYS/TEMP]")
	crowd("sieve", 30, "BYE (TRYLATER)")
	if len(crowd("mupdate", 30, "* BYE")) == 0 {
		t.Error("users have locked the backends out")
	}
	deliverToU1(t, c)
	crowd("lmtp", 30, "421 4.")
	doctorSays("f1", "clients were refused")
	if log := c.Logs(1000); strings.Contains(log, "too many open files") {
		t.Error("the node ran out of descriptors")
	}

	leave()
	await(t, ctx, "a login after the clients have left", func() error {
		conn, err := imapline.Login(c.Addr("f1", "imap"), "u1", "labpass")
		if err == nil {
			conn.Close()
		}
		return err
	})
}
