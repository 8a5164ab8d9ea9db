//go:build cyrus

package differential

import (
	"encoding/base64"
	"fmt"
	"net"
	"net/textproto"
	"slices"
	"strings"
	"testing"
	"time"

	"murder/test/cyrus"
	"murder/test/kit/harness"
	"murder/test/kit/imapline"
	"murder/test/kit/loopback"
)

func TestMain(m *testing.M) { harness.Main(m) }

const (
	admin    = "cyrus"
	password = "labpass"
)

// layout is a configuration that the single server, the backends and the frontend share.
type layout struct {
	unix    bool              // unixhierarchysep and altnamespace
	virtual bool              // virtdomains
	rev2    bool              // Cyrus 3.10, and sessions enable IMAP4rev2
	options map[string]string // further options of imapd.conf, which have the same names in our [namespace]
}

// users returns the accounts. On Debian, news and games are also the primary groups of the users with these names.
func (l layout) users() []string {
	users := []string{"news", "games", "anna"}
	if l.unix {
		users[2] = "anna.b"
	}
	if l.virtual {
		users = append(users, "hugo@example.net", "ida@example.net")
	}
	return users
}

// name converts a name with "/" to the layout's separator.
func (l layout) name(s string) string {
	if l.unix {
		return s
	}
	return strings.NewReplacer(".", "^", "/", ".").Replace(s)
}

// adminName returns an administrator's name for a mailbox of a user; folder is "" or starts with "/".
func (l layout) adminName(user, folder string) string {
	local, domain, ok := strings.Cut(user, "@")
	if ok {
		domain = "@" + domain
	}
	return l.name("user/"+local+folder) + domain
}

// settings returns the arguments of murderd dev, and the lines of imapd.conf.
func (l layout) settings() (args, conf []string) {
	set := func(format string, a ...any) { args = append(args, "--set", fmt.Sprintf(format, a...)) }
	set("namespace.altnamespace=%t", l.unix)
	set("namespace.unixhierarchysep=%t", l.unix)
	set("users.groups_file=/etc/group")
	if l.virtual {
		conf = []string{"virtdomains: userid", "defaultdomain: rig.test"}
		set("namespace.virtdomains=true")
		set("namespace.defaultdomain=rig.test")
	}
	conf = append(conf, "defaultacl: none") // a frontend removes Cyrus's default
	for key, value := range l.options {
		conf = append(conf, key+": "+value)
		set("namespace.%s=%s", key, value)
	}
	return args, conf
}

// side is one of the two systems.
type side struct {
	t          *testing.T
	imap, lmtp string
	rev2       bool
	sessions   map[string]*imapline.Conn
	mta        *textproto.Conn
	mtaConn    net.Conn
}

// site is our frontend with two backends, and the single server to compare it with.
type site struct {
	layout
	ours, single *side
	lister       *side // the single server without IMAP4rev2
	backends     []*cyrus.Node
	reference    *cyrus.Node
}

func newSite(t *testing.T, l layout) *site {
	t.Helper()
	cyrus.Require(t)
	n, err := loopback.Claim()
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { n.Release() })
	args, err := cyrus.OrderArgs("murder")
	if err != nil {
		t.Fatal(err)
	}
	settings, conf := l.settings()
	trusted := n.Host(21) + ":2004"
	args = append(append(args, settings...), "--set", fmt.Sprintf("f1/lmtp.listen_trusted=[%q]", trusted))
	args = append(args, "--demo-backends", "0")
	for i := 1; i <= 2; i++ {
		args = append(args, "--backend", fmt.Sprintf("be%d.rig.test=%s", i, n.Host(10+i)))
	}
	for _, user := range l.users() {
		args = append(args, "--user", user+":"+password)
	}
	releases := map[string]cyrus.Release{}
	if l.rev2 {
		releases[""] = cyrus.Release310
	}
	cluster := harness.Start(t, harness.Options{Net: n, Coordinators: 1, Args: args})
	murder := cyrus.Start(t, cyrus.Options{Net: n, Releases: releases, Unix: l.unix, Users: []string{}, Mupdate: cluster.Addr("c1", "mupdate"),
		Conf: map[string][]string{"": conf}})
	single := cyrus.Start(t, cyrus.Options{Backends: 1, Releases: releases, Unix: l.unix, Users: []string{},
		Conf: map[string][]string{"": conf, "be1": {"allowallsubscribe:"}}}).Node("be1") // only a Murder needs it
	if err := cluster.AwaitBackends(t.Context()); err != nil {
		t.Fatal(err)
	}
	s := &site{layout: l, backends: murder.Backends(), reference: single,
		ours:   &side{t: t, rev2: l.rev2, imap: cluster.Addr("f1", "imap"), lmtp: trusted, sessions: map[string]*imapline.Conn{}},
		single: &side{t: t, rev2: l.rev2, imap: single.Addr(cyrus.IMAPPort), lmtp: single.Addr(cyrus.TrustedLMTPPort), sessions: map[string]*imapline.Conn{}},
		lister: &side{t: t, imap: single.Addr(cyrus.IMAPPort), sessions: map[string]*imapline.Conn{}},
	}
	for i, user := range l.users() {
		s.create(l.adminName(user, ""), i)
	}
	s.create("board", 0)
	s.create("wall", 1)
	if l.virtual {
		s.create("board@example.net", 1)
	}
	return s
}

// create creates a top-level mailbox on both sides.
func (s *site) create(name string, backend int) {
	s.ours.ok(admin, fmt.Sprintf("CREATE %q %s", name, s.backends[backend%2].Server))
	s.single.ok(admin, fmt.Sprintf("CREATE %q", name))
}

// session returns the user's session. The administrator authenticates for the others.
func (s *side) session(user string) *imapline.Conn {
	s.t.Helper()
	if c := s.sessions[user]; c != nil {
		return c
	}
	c, err := imapline.Dial(s.imap)
	if err != nil {
		s.t.Fatal(err)
	}
	s.t.Cleanup(func() { c.Close() })
	if _, err := c.OK("AUTHENTICATE PLAIN %s", base64.StdEncoding.EncodeToString([]byte(user+"\x00"+admin+"\x00"+password))); err != nil {
		s.t.Fatalf("%s at %s: %v", user, s.imap, err)
	}
	s.sessions[user] = c
	if s.rev2 && !strings.Contains(s.ok(user, "ENABLE IMAP4rev2"), "IMAP4rev2") {
		s.t.Fatalf("%s has not enabled IMAP4rev2", s.imap)
	}
	return c
}

func (s *side) do(user, command string) imapline.Reply {
	s.t.Helper()
	r, err := s.session(user).Do("%s", command)
	if err != nil {
		s.t.Fatalf("%s at %s: %s: %v", user, s.imap, command, err)
	}
	return r
}

// ok runs a command that must succeed, and returns its untagged responses as one text.
func (s *side) ok(user, command string) string {
	s.t.Helper()
	r := s.do(user, command)
	if r.Status != "OK" {
		s.t.Fatalf("%s at %s: %s: %s %s", user, s.imap, command, r.Status, r.Text)
	}
	return strings.Join(r.Lines, "\n")
}

// deliver runs one LMTP transaction, and returns the code of the first refusal or of the final reply for each recipient.
func (s *side) deliver(from, message string, recipients ...string) []int {
	s.t.Helper()
	read := func() int {
		s.t.Helper()
		code, _, err := s.mta.ReadResponse(0)
		if err != nil {
			s.t.Fatalf("LMTP at %s: %v", s.lmtp, err)
		}
		return code
	}
	say := func(line string) int {
		s.t.Helper()
		if err := s.mta.PrintfLine("%s", line); err != nil {
			s.t.Fatal(err)
		}
		return read()
	}
	fresh := s.mta == nil
	if fresh {
		conn, err := net.Dial("tcp", s.lmtp)
		if err != nil {
			s.t.Fatal(err)
		}
		s.t.Cleanup(func() { conn.Close() })
		s.mtaConn, s.mta = conn, textproto.NewConn(conn)
	}
	if err := s.mtaConn.SetDeadline(time.Now().Add(time.Minute)); err != nil {
		s.t.Fatal(err)
	}
	if fresh {
		read()
		say("LHLO mta.test")
	}
	say("RSET")
	if code := say("MAIL FROM:" + from); code != 250 {
		return []int{code}
	}
	var codes []int
	for _, to := range recipients {
		codes = append(codes, say("RCPT TO:<"+to+">"))
	}
	if !slices.Contains(codes, 250) {
		return codes
	}
	if code := say("DATA"); code != 354 {
		s.t.Fatalf("DATA at %s: %d", s.lmtp, code)
	}
	if err := s.mta.PrintfLine("%s.", message); err != nil {
		s.t.Fatal(err)
	}
	for i := range codes {
		if codes[i] == 250 {
			codes[i] = read()
		}
	}
	return codes
}
