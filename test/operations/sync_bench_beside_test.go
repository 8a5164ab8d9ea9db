//go:build cyrus

package operations

import (
	"fmt"
	"os"
	"strings"
	"testing"

	"murder/test/kit/imapline"
)

// compareBeside reports how much one user's trouble raises the others' p99. begin returns a function that ends the trouble.
func (s *benchSite) compareBeside(b *testing.B, begin func(user string) (end func())) {
	others, all := syncLoad{"delivery", 4, 40}, figures{}
	for b.Loop() {
		alone := s.round(s.ours, others, *roundTime)
		end := begin(s.ours.user(others.users))
		beside := s.round(s.ours, others, *roundTime)
		end()

		all.add("alone-p99-ms", quantile(alone.times, 0.99))
		all.add("p99-ms", quantile(beside.times, 0.99))
		all.add("ratio", quantile(beside.times, 0.99)/quantile(alone.times, 0.99))
	}
	all.report(b)
}

// uploadGigabyte returns when the backend has the message, so that only its replication is measured.
func (s *benchSite) uploadGigabyte(user string) (end func()) {
	const megabytes = 1000
	megabyte := strings.Repeat(strings.Repeat("x", 98)+"\r\n", 10_000)

	c, header := s.openForAppend(user), benchMessage()
	defer c.Close()
	must(c.Raw(fmt.Sprintf("big APPEND user.%s {%d+}\r\n%s", user, len(header)+megabytes*len(megabyte), header)))
	for range megabytes {
		must(c.Raw(megabyte))
	}
	must(c.Raw("\r\n"))
	reply, err := c.Answer("big")
	if must(err); reply.Status != "OK" {
		fail(brokenTest, reply.Text)
	}

	return func() {
		s.ours.stored++
		s.ours.awaitReplica()
	}
}

// corruptInbox damages the replica's index of an inbox, which then gets mail.
func (s *benchSite) corruptInbox(user string) (end func()) {
	dir, err := s.ours.replica.Exec("mbpath", "user."+user)
	must(err)
	index := strings.TrimSpace(dir) + "/cyrus.index"
	intact, err := os.ReadFile(index)
	must(err)
	must(os.WriteFile(index, []byte("corrupt"), 0o600))

	c := s.openForAppend(user)
	defer c.Close()
	must(c.Append("user."+user, benchMessage()))

	return func() {
		must(os.WriteFile(index, intact, 0o600))
		s.ours.stored++
		s.ours.awaitReplica()
	}
}

func (s *benchSite) openForAppend(user string) *imapline.Conn {
	c, err := s.ours.backend.IMAP("cyrus")
	must(err)
	runAll(c, "SETACL user."+user+" cyrus lrswi")
	return c
}
