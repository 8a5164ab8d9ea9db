//go:build cyrus

package moves

import (
	"fmt"
	"net"
	"regexp"
	"strings"
	"testing"
	"time"

	"murder/cluster/moves/move"
	"murder/cluster/pairs/failover"
	"murder/cluster/pairs/pairstatus"
	"murder/test/cyrus"
	"murder/test/kit/harness"
	"murder/test/kit/imapline"
	"murder/test/kit/mailuser"
	"murder/test/kit/slowlink"
	"murder/test/kit/wait"
)

const (
	bystanders   = 10 // on each backend
	bulkPatience = 5 * time.Minute
)

// bulkSite has a pair in the mode prefer with the users jane, a0, a1 and so on, and another backend with b0, b1 and so on.
type bulkSite struct {
	*relaySite
	other *cyrus.Node
}

func startBulkSite(t testing.TB) bulkSite {
	requireBarriers(t)
	s := bulkSite{relaySite: startRelaySite(t, harness.Options{Coordinators: 1, Frontends: 1, Args: []string{"--set", "move.retry_delay=1s"}},
		cyrus.Options{Backends: 3, NoPush: true, Users: []string{"jane"}, TempDir: onDisk})} // some tests need a COPY to take time
	s.other = s.rig.Node("be3")
	s.as(t, s.be1, "cyrus", "CREATE user.jane")
	s.createUsers(t, s.be1, "a", bystanders)
	s.createUsers(t, s.other, "b", bystanders)

	s.ctl(t, "backend", "replica", "sync", s.be1.Server, "prefer")
	s.awaitProtected(t)
	return s
}

func (s bulkSite) createUsers(t testing.TB, n *cyrus.Node, prefix string, count int) (users []string) {
	var commands []string
	for i := range count {
		users, commands = append(users, fmt.Sprint(prefix, i)), append(commands, fmt.Sprint("CREATE user.", prefix, i))
	}
	s.as(t, n, "cyrus", commands...)
	return users
}

func (s bulkSite) pairStatus(t testing.TB) pairstatus.Status {
	list, _ := pairGet(t, s.pairSite, failover.ListPairs)
	for _, status := range list {
		if status.Backend == s.be1.Server {
			return status
		}
	}
	return pairstatus.Status{}
}

func (s bulkSite) awaitProtected(t testing.TB) {
	s.awaitReplicated(t)
	pairAwait(t, "the pair is protected", func() error {
		state := s.pairStatus(t).DescribeSync()
		return pairCheck(strings.HasPrefix(state, "protected"), state)
	})
	noError(t, s.AwaitBackends(t.Context()))
}

// fill adds messages of 4 kB, without a frontend.
func (s bulkSite) fill(t testing.TB, n *cyrus.Node, user, mailbox string, count int) {
	c := must[*imapline.Conn](t)(mailuser.User{Name: user}.Login(n.Addr(cyrus.IMAPPort)))
	defer c.Close()
	noError(t, mailuser.Fill(c, mailbox, user+mailbox, count, 4000))
}

// limitLink gives the replication a rate in bytes a second.
func (s bulkSite) limitLink(t testing.TB, rate int) {
	link := must[*slowlink.Link](t)(slowlink.Open(rate, 0))
	t.Cleanup(link.Close)
	link.To(s.Addr("c1", "csync"))
	host, port, _ := net.SplitHostPort(link.Addr())

	conf := regexp.MustCompile(`(?m)^sync_(host|port): .*\n`).ReplaceAllString(s.imapdConf, "")
	s.restartBackend(t, fmt.Sprintf("%ssync_host: %s\nsync_port: %s\n", conf, host, port))
	s.awaitProtected(t)
}

func (s bulkSite) restartBackend(t testing.TB, imapdConf string) {
	noError(t, s.be1.Stop())
	noError(t, s.be1.Extend(imapdConf, s.cyrusConf))
	noError(t, s.be1.Start())
}

// selectAsJane opens a mailbox through the frontend.
func (s bulkSite) selectAsJane(t testing.TB, mailbox string) *imapline.Conn {
	c := must[*imapline.Conn](t)(imapline.Login(s.Addr("f1", "imap"), "jane", "labpass"))
	t.Cleanup(func() { c.Close() })
	must[imapline.Reply](t)(c.OK("SELECT %s", mailbox))
	return c
}

// longCommand returns the responses to a command, with the last one's tag removed.
func longCommand(t testing.TB, c *imapline.Conn, command string) (untagged []string, result string) {
	tag := must[string](t)(c.Send("%s", command))
	for {
		line := must[string](t)(c.Line(bulkPatience))
		if result, tagged := strings.CutPrefix(line, tag+" "); tagged {
			return untagged, result
		}
		untagged = append(untagged, line)
	}
}

// moveIn moves a user to the pair.
func (s bulkSite) moveIn(t testing.TB, user string) {
	s.startMoveIn(t, user)
	s.awaitMoved(t, user)
}

func (s bulkSite) startMoveIn(t testing.TB, user string) {
	s.ctl(t, "move", "user", user, "--to", s.be1.Server, "--by-day", "--yes", "--detach")
}

func (s bulkSite) awaitMoved(t testing.TB, user string) {
	c, err := s.Admin("c1")
	noError(t, err)
	defer c.Close()
	wait.NoError(t, bulkPatience, func() error {
		<-time.After(100 * time.Millisecond)
		p, err := move.GetPlan.At(user).With("limit", "1").Do(t.Context(), c)
		return pairCheck(err == nil && len(p.Moves) == 1 && p.Moves[0].Step == move.StepDone, p)
	})
}
