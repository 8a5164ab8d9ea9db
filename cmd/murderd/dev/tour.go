package dev

import (
	"context"
	"errors"
	"fmt"
	"net"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/emersion/go-imap/v2"
	"github.com/emersion/go-imap/v2/imapclient"
	"github.com/emersion/go-smtp"

	"murder/cluster/admin"
	"murder/internal/config"
	"murder/internal/mbox"
)

// step is one thing that the tour shows: say announces it, and do performs it and describes the result.
type step struct {
	say string
	do  func(context.Context) (string, error)
}

const stepLimit = 60 * time.Second

// tour plays the guided tour. It stops at the first step that fails.
func (r *runner) tour(ctx context.Context) error {
	t := &guide{runner: r, subject: "A message for two backends, " + time.Now().Format(time.RFC3339Nano)}
	users := r.o.Users
	b1, b2 := r.plan.servers[0], r.plan.servers[1]
	steps := []step{
		{fmt.Sprintf("Create a mailbox for %s on %s and one for %s on %s", users[0].Name, b1.Name, users[1].Name, b2.Name), t.create},
		{"Look them up on every coordinator and frontend", t.known},
		{"Deliver to both with one LMTP transaction at the frontend", t.deliver},
		{"Read both messages over IMAP at the frontend", t.read},
		{fmt.Sprintf("Move %s from %s to %s while mail arrives", users[0].Name, b1.Name, b2.Name), t.moveUnderLoad(b2)},
		{fmt.Sprintf("Move %s back to %s, with an IMAP session in IDLE", users[0].Name, b1.Name), t.idleAcrossMove(t.moveUnderLoad(b1))},
		{"Kill the leader (SIGKILL)", t.killLeader},
		{"Read mail during the leader election", t.read},
		{fmt.Sprintf("Create a mailbox for %s during the failover", users[2].Name), t.createDuringFailover},
		{"Restart the killed coordinator", t.restart},
		{"Compare all copies of the map", t.equal},
	}
	r.print("The tour:\n")
	for i, s := range steps {
		r.print("%d. %s", i+1, s.say)
		limited, cancel := context.WithTimeout(ctx, stepLimit)
		result, err := s.do(limited)
		cancel()
		if err != nil {
			r.print("   FAILED: %v\n", err)
			return fmt.Errorf("step %d of the tour failed: %s: %w", i+1, s.say, err)
		}
		r.print("   %s\n", result)
	}
	r.print("All steps succeeded.")
	return nil
}

// guide is the state of the tour.
type guide struct {
	*runner
	subject string
	victim  *node
	killed  time.Time
}

func (g *guide) admin() Account { return g.o.Admins[0] }

func (g *guide) namespace() *mbox.Namespace {
	c, err := g.plan.configure(g.plan.frontend())
	if err != nil { // it was configured before
		return &mbox.Namespace{}
	}
	return &mbox.Namespace{Alt: c.Namespace.Alt, Dot: !c.Namespace.UnixHierarchy, Virtual: c.Namespace.VirtDomains, DefaultDomain: c.Namespace.DefaultDomain}
}

func (g *guide) inbox(a Account) mbox.Name { return g.namespace().Inbox(mbox.UserID(a.Name)) }

func (g *guide) create(ctx context.Context) (string, error) {
	for i := range 2 {
		if err := g.createOn(ctx, g.plan.servers[i], g.o.Users[i]); err != nil {
			return "", err
		}
	}
	return "each backend registered its mailbox in the map before it responded OK", nil
}

// createOn makes a user's INBOX on a backend, as its administrator would.
func (g *guide) createOn(ctx context.Context, b Backend, user Account) error {
	c, err := g.login(ctx, net.JoinHostPort(b.Host, strconv.Itoa(b.IMAP)), g.admin())
	if err != nil {
		return err
	}
	defer c.Close()
	name, ok := g.namespace().View(mbox.UserID(g.admin().Name), true, false).External(g.inbox(user))
	if !ok {
		return fmt.Errorf("%s has no name for an administrator", g.inbox(user))
	}
	err = c.Create(string(name), nil).Wait()
	var refused *imap.Error
	if errors.As(err, &refused) && strings.Contains(strings.ToLower(refused.Text), "exist") {
		return nil // of an earlier tour; where it is, the next step asks
	}
	if err != nil {
		return fmt.Errorf("creating %s on %s: %w", name, b.Name, err)
	}
	return nil
}

// known asks every node for the record of both mailboxes.
func (g *guide) known(ctx context.Context) (string, error) {
	asked := 0
	for _, n := range g.plan.nodes {
		if n.role == "" {
			continue
		}
		asked++
		for i := range 2 {
			if err := g.recordAt(ctx, n, g.inbox(g.o.Users[i]), g.plan.servers[i].Name); err != nil {
				return "", err
			}
		}
	}
	return fmt.Sprintf("%d nodes agree: %s is on %s, %s is on %s", asked, g.inbox(g.o.Users[0]), g.plan.servers[0].Name,
		g.inbox(g.o.Users[1]), g.plan.servers[1].Name), nil
}

func (g *guide) recordAt(ctx context.Context, n *node, name mbox.Name, server string) error {
	client, err := g.client(n)
	if err != nil {
		return err
	}
	defer client.Close()
	m, err := admin.GetMailbox.At(string(name)).WithFlag("consistent", true).Do(ctx, client)
	if err != nil {
		return fmt.Errorf("querying %s for %s: %w", n.id, name, err)
	}
	if m.Server != server || m.State != mbox.Active.String() {
		return fmt.Errorf("%s reports %s as %s on %q instead of active on %q", n.id, name, m.State, m.Server, server)
	}
	return nil
}

func (g *guide) deliver(ctx context.Context) (string, error) {
	return "one message, two recipients on two backends, and a 250 for each", g.send(ctx, g.subject, g.o.Users[:2]...)
}

// send delivers one message in one LMTP transaction at the frontend. Every recipient must be accepted.
func (g *guide) send(ctx context.Context, subject string, to ...Account) error {
	conn, err := new(net.Dialer).DialContext(ctx, "tcp", g.plan.frontend().addr["lmtp"])
	if err != nil {
		return err
	}
	c := smtp.NewClientLMTP(conn)
	defer c.Close()
	defer context.AfterFunc(ctx, func() { conn.Close() })()
	if err := c.Hello("tour.example.org"); err != nil {
		return err
	}
	if err := c.Mail("tour@example.org", nil); err != nil {
		return fmt.Errorf("MAIL FROM: %w", err)
	}
	var names []string
	for _, user := range to {
		if err := c.Rcpt(user.Name, nil); err != nil {
			return fmt.Errorf("RCPT TO %s: %w", user.Name, err)
		}
		names = append(names, user.Name)
	}
	w, err := c.Data()
	if err != nil {
		return fmt.Errorf("DATA: %w", err)
	}
	fmt.Fprintf(w, "From: tour@example.org\r\nTo: %s\r\nSubject: %s\r\nDate: %s\r\nMessage-ID: <%d@tour.example.org>\r\n\r\nHello from the tour.\r\n",
		strings.Join(names, ", "), subject, time.Now().Format(time.RFC1123Z), time.Now().UnixNano())
	accepted, err := w.CloseWithLMTPResponse()
	if err != nil {
		return fmt.Errorf("sending the message: %w", err)
	}
	if len(accepted) != len(to) {
		return fmt.Errorf("%d of %d recipients were accepted", len(accepted), len(to))
	}
	return nil
}

// read finds the message of the tour in the INBOX of both users.
func (g *guide) read(ctx context.Context) (string, error) {
	for i := range 2 {
		found, err := g.subjects(ctx, g.o.Users[i])
		if err == nil && found[g.subject] != 1 {
			err = fmt.Errorf("INBOX has the tour's message %d times", found[g.subject])
		}
		if err != nil {
			return "", fmt.Errorf("reading as %s: %w", g.o.Users[i].Name, err)
		}
	}
	return fmt.Sprintf("%s and %s each find %q", g.o.Users[0].Name, g.o.Users[1].Name, "A message for two backends"), nil
}

// subjects counts the messages of a user's INBOX by subject, through the frontend.
func (g *guide) subjects(ctx context.Context, user Account) (map[string]int, error) {
	c, err := g.login(ctx, g.plan.frontend().addr["imap"], user)
	if err != nil {
		return nil, err
	}
	defer c.Close()
	sel, err := c.Select("INBOX", nil).Wait()
	if err != nil {
		return nil, fmt.Errorf("SELECT: %w", err)
	}
	if sel.NumMessages == 0 {
		return nil, errors.New("INBOX is empty")
	}
	messages, err := c.Fetch(imap.SeqSet{{Start: 1}}, &imap.FetchOptions{Envelope: true}).Collect()
	if err != nil {
		return nil, fmt.Errorf("FETCH: %w", err)
	}
	count := map[string]int{}
	for _, m := range messages {
		if m.Envelope != nil {
			count[m.Envelope.Subject]++
		}
	}
	return count, c.Logout().Wait()
}

func (g *guide) login(ctx context.Context, addr string, a Account) (*imapclient.Client, error) {
	return g.loginWith(ctx, addr, a, nil)
}

func (g *guide) loginWith(ctx context.Context, addr string, a Account, options *imapclient.Options) (*imapclient.Client, error) {
	conn, err := new(net.Dialer).DialContext(ctx, "tcp", addr)
	if err != nil {
		return nil, err
	}
	if deadline, ok := ctx.Deadline(); ok {
		conn.SetDeadline(deadline)
	}
	c := imapclient.New(conn, options)
	if err := c.Login(a.Name, a.Password).Wait(); err != nil {
		c.Close()
		return nil, fmt.Errorf("logging in at %s as %s: %w", addr, a.Name, err)
	}
	return c, nil
}

// killLeader kills the leader without warning.
func (g *guide) killLeader(ctx context.Context) (string, error) {
	leader, err := g.leader(ctx, "")
	if err != nil {
		return "", err
	}
	g.victim, g.killed = leader, time.Now()
	if err := g.kill(leader.id); err != nil {
		return "", err
	}
	return fmt.Sprintf("%s was killed", leader.id), nil
}

// leader waits until a coordinator that runs names a leader other than not.
func (g *guide) leader(ctx context.Context, not string) (*node, error) {
	for {
		for _, n := range g.plan.ofRole(config.Coordinator) {
			if n.id == not {
				continue
			}
			if s, err := g.status(ctx, n); err == nil && s.Leader != "" && s.Leader != not {
				i := slices.IndexFunc(g.plan.nodes, func(m *node) bool { return m.id == s.Leader })
				if i >= 0 {
					return g.plan.nodes[i], nil
				}
			}
		}
		select {
		case <-ctx.Done():
			return nil, fmt.Errorf("there is no leader: %w", ctx.Err())
		case <-time.After(pollPause):
		}
	}
}

func (g *guide) status(ctx context.Context, n *node) (admin.Status, error) {
	client, err := g.client(n)
	if err != nil {
		return admin.Status{}, err
	}
	defer client.Close()
	return client.Status(ctx)
}

// createDuringFailover makes a mailbox at once after the kill. The client sees no error, only the
// time that an election takes.
func (g *guide) createDuringFailover(ctx context.Context) (string, error) {
	asked := time.Since(g.killed)
	if err := g.createOn(ctx, g.plan.servers[0], g.o.Users[2]); err != nil {
		return "", err
	}
	gap := time.Since(g.killed)
	next, err := g.leader(ctx, g.victim.id)
	if err != nil {
		return "", err
	}
	if err := g.recordAt(ctx, g.plan.frontend(), g.inbox(g.o.Users[2]), g.plan.servers[0].Name); err != nil {
		return "", err
	}
	return fmt.Sprintf("requested %s after the kill and completed %s after it; the new leader is %s", milli(asked), milli(gap), next.id), nil
}

func (g *guide) restart(ctx context.Context) (string, error) {
	began := time.Now()
	if err := g.start(g.victim); err != nil {
		return "", err
	}
	if err := g.awaitNode(ctx, g.victim); err != nil {
		return "", err
	}
	if err := g.writeEnv(); err != nil { // its process is another one
		return "", err
	}
	return fmt.Sprintf("%s is ready after %s, and has the new mailbox", g.victim.id, milli(time.Since(began))), g.recordAt(ctx, g.victim, g.inbox(g.o.Users[2]), g.plan.servers[0].Name)
}

// equal compares the digests of all copies at one index.
func (g *guide) equal(ctx context.Context) (string, error) {
	client, err := g.client(g.plan.nodes[0])
	if err != nil {
		return "", err
	}
	defer client.Close()
	want := g.o.Coordinators + g.o.Frontends
	for {
		report, err := admin.GetDigest.Do(ctx, client)
		if err == nil && report.Equal && len(report.Nodes) == want {
			return fmt.Sprintf("%d copies, each with digest %s at index %d", want, report.Nodes[0].Digest, report.Index), nil
		}
		if err == nil {
			err = fmt.Errorf("the copies of the map differ, or a node does not respond: %+v", report.Nodes)
		}
		select {
		case <-ctx.Done():
			return "", err
		case <-time.After(pollPause):
		}
	}
}

func milli(d time.Duration) time.Duration { return d.Round(time.Millisecond) }
