package nntp

import (
	"encoding/base64"
	"io"
	"net"
	"slices"
	"strings"
	"testing"

	"github.com/prometheus/client_golang/prometheus"
	"go.uber.org/goleak"

	"murder/internal/backend"
	"murder/internal/mbox"
	"murder/proxy/login/logintest"
	"murder/test/kit/safety"
)

func TestMain(m *testing.M) { goleak.VerifyTestMain(m) }

type peer = logintest.Peer

func b64(s string) string { return base64.StdEncoding.EncodeToString([]byte(s)) }

// news plays a backend: sign-on as murder for alice, then serve.
func news(serve func(*peer)) func(*peer) {
	return func(p *peer) {
		p.Send("200 ready\r\n")
		p.Want("CAPABILITIES$")
		p.Send("101 list\r\nVERSION 2\r\nSASL PLAIN\r\n.\r\n")
		p.Want("AUTHINFO SASL PLAIN " + b64("alice\x00murder\x00labpass") + "$")
		p.Send("281 ok\r\n")
		serve(p)
	}
}

// dialogue is a script: what the frontend says, and the answer.
func dialogue(lines ...string) func(*peer) {
	return func(p *peer) {
		for i := 0; i+1 < len(lines); i += 2 {
			p.Want(lines[i] + "$")
			p.Send(lines[i+1] + "\r\n")
		}
	}
}

func start(t *testing.T, m *logintest.Map, ports map[mbox.Server]int) func() *peer {
	t.Helper()
	return startWith(t, "news", m, ports)
}

func startWith(t *testing.T, prefix string, m *logintest.Map, ports map[mbox.Server]int) func() *peer {
	t.Helper()
	cfg := Config{Config: logintest.Config(t, backend.NNTP, m, ports), Prefix: prefix}
	cfg.Metrics = prometheus.NewRegistry()
	cfg.Logger = safety.Logger(t, cfg.Logger)
	s, err := New(cfg)
	if err != nil {
		t.Fatal(err)
	}
	return logintest.Start(t, s, nil)
}

// reader is a client who has logged in, with comp.a on be1 and comp.b on be2, where one connection after the other
// follows the next script.
func reader(t *testing.T, be1 ...func(*peer)) *peer {
	t.Helper()
	m := &logintest.Map{}
	m.Set("news.comp.a", "be1", mbox.Active)
	m.Set("news.comp.b", "be2", mbox.Active)
	m.Set("news.comp.c", "be1", mbox.Reserved)
	m.Set("news.comp.missing", "be1", mbox.Active)
	m.SetMissing("news.comp.missing")
	scripts := make(chan func(*peer), len(be1))
	for _, s := range be1 {
		scripts <- s
	}
	dial := start(t, m, map[mbox.Server]int{"be1": logintest.Backend(t, func(p *peer) { news(<-scripts)(p) }), "be2": logintest.ClosedPort(t)})
	p := dial()
	p.Want("200 ")
	p.Ask("AUTHINFO USER alice", "381 ")
	p.Ask("AUTHINFO PASS secret", "281 ")
	return p
}

func TestBeforeLogin(t *testing.T) {
	dial := start(t, &logintest.Map{}, nil)
	p := dial()
	p.Want("200 f1 NNTP server ready")
	p.Send("CAPABILITIES\r\n")
	if caps := p.Until("."); !slices.Contains(caps, "VERSION 2") || !slices.Contains(caps, "AUTHINFO USER SASL") || !slices.Contains(caps, "STARTTLS") {
		t.Errorf("%q", caps)
	}
	for _, c := range [][2]string{
		{"GROUP x", "480 "}, {"MODE READER", "200 "}, {"MODE STREAM", "501 "}, {"IHAVE <x@y>", "500 "}, {"DATE", "111 20"}, {"AUTHINFO PASS secret", "482 "},
		{"AUTHINFO USER alice", "381 "}, {"AUTHINFO PASS wrong", "481 "}, {"AUTHINFO SASL X", "503 "}, {"AUTHINFO SASL PLAIN !", "482 "},
		{"TAKETHIS <x@y>\r\nSubject: x\r\n\r\nQUIT\r\n.", "439 <x@y>"},
	} {
		p.Ask(c[0], c[1])
	}
	p = dial()
	p.Want("200 ")
	p.Ask("STARTTLS\r\nQUIT", "382 ") // the QUIT in clear must be forgotten
	p.StartTLS()
	p.Ask("AUTHINFO SASL PLAIN", "383 =$")
	p.Ask("*", "481 ")
	p.Ask("AUTHINFO SASL PLAIN "+b64("\x00alice\x00secret"), "281 ")
	p.Ask("AUTHINFO USER alice", "502 ")
	p.Ask("STARTTLS", "502 ")
	p.Ask("QUIT", "205 ", "<EOF>$")
}

// A backend keeps a silent connection for a few minutes only. The client does not notice.
func TestSilentReader(t *testing.T) {
	closed := make(chan struct{})
	p := reader(t,
		func(p *peer) {
			dialogue("GROUP comp.a", "211 3 5 7 comp.a", "NEXT", "223 6 <6@x> next", "HEAD 9", "423 no")(p)
			p.Conn.Close()
			close(closed)
		},
		dialogue("GROUP comp.a", "211 3 5 7 comp.a", "STAT 6", "223 6 <6@x>", "BODY", "222 6 <6@x> body\r\n..\r\nQUIT\r\n."))
	p.Ask("GROUP comp.a", "211 3 5 7 comp.a$")
	p.Ask("NEXT", "223 6 ")
	p.Ask("HEAD 9", "423 ")
	<-closed
	p.Ask("BODY", "222 6 ", "..$", "QUIT$", ".$")
}

func TestGroups(t *testing.T) {
	p := reader(t, dialogue("GROUP comp.a", "211 0 1 0 comp.a", "LISTGROUP comp.a", "211 0 1 0 comp.a\r\n.", "LIST ACTIVE comp.*", "215 list\r\ncomp.a 0 1 y\r\ncomp.b 0 1 y\r\ncomp.x 0 1 y\r\n."))
	p.Ask("ARTICLE 1", "412 ")
	p.Ask("GROUP none", "411 ")
	p.Ask("GROUP comp.c", "403 ")
	p.Ask("GROUP comp.missing", "403 ")
	p.Ask("GROUP comp.b", "403 ")
	p.Ask("GROUP comp.a", "211 ")
	p.Ask("LISTGROUP", "211 ", ".$")
	p.Ask("LIST ACTIVE comp.*", "215 ", "comp.a 0 1 y$", ".$")
	p.Ask("LIST COUNTS", "503 ")
	p.Ask("LIST X", "501 ")
	p.Ask("LIST ACTIVE a b", "501 ")
}

// A pattern is no message-id, an article of the selected group is asked for there only, and blanks of any kind separate.
func TestArguments(t *testing.T) {
	p := reader(t, dialogue("GROUP comp.a", "211 2 1 2 comp.a", "XPAT From 1- *<bob*", "221 headers\r\n1 <bob@x>\r\n.",
		"HDR From <1@x>", "225 headers\r\n0 <bob@x>\r\n.", "LISTGROUP comp.a 1-2", "211 2 1 2 comp.a\r\n1\r\n2\r\n."))
	p.Ask("group\tcomp.a", "211 ")
	p.Ask("XPAT  From 1- *<bob*", "221 ", "1 <bob@x>$", ".$")
	p.Ask("HDR From <1@x>", "225 ", "0 <bob@x>$", ".$")
	p.Ask("LISTGROUP comp.a\t1-2", "211 ", "1$", "2$", ".$")
}

// A server that is down betrays nothing: mailboxes of users, and those that the user has no right to, are not there.
func TestNoGroups(t *testing.T) {
	for name, want := range map[mbox.Name]bool{"comp.a": true, "user": false, "user.bob": false, "DELETED.comp.a.5F": false, "example.org!x": false, "users.x": true} {
		if (groups{"", nil}).has(name) != want || !(groups{"news", nil}).has("news."+name) {
			t.Errorf("%s: not %v", name, want)
		}
	}
	for acl, want := range map[mbox.ACL]bool{"": false, "bob\tlrs\t": true, "anyone\tlrs\t": false, "alice\tp\t": false, "group:staff\tlrs\t": false, "anyone\tlrs\t-alice\tlrs\t": true} {
		if hidden(mbox.Entry{ACL: acl}, "alice", nil) != want {
			t.Errorf("%q: not %v", acl, want)
		}
	}
	m := &logintest.Map{}
	m.Set("user.bob", "be1", mbox.Active)
	dial := startWith(t, "", m, map[mbox.Server]int{"be1": logintest.ClosedPort(t)})
	p := dial()
	p.Want("200 ")
	p.Ask("AUTHINFO SASL PLAIN "+b64("\x00alice\x00secret"), "281 ")
	p.Ask("GROUP user.bob", "411 ")
	p.Ask("GROUP user.nobody", "411 ")
	p.Ask("POST", "340 ")
	p.Ask("Newsgroups: user.bob\r\n\r\nx\r\n.", "441 Posting failed: no such newsgroup$")
}

// What a backend says when nothing is due is no answer to the next command.
func TestBackendSpeaksUnasked(t *testing.T) {
	p := reader(t,
		dialogue("GROUP comp.a", "211 1 1 1 comp.a\r\n423 no such article"),
		dialogue("GROUP comp.a", "211 1 1 1 comp.a", "STAT 1", "223 1 <1@x>", "STAT 1", "223 1 <1@x>"))
	p.Ask("GROUP comp.a", "211 ")
	p.Ask("STAT 1", "223 1 ")
}

func TestPost(t *testing.T) {
	stored := make(chan string, 1)
	p := reader(t, func(p *peer) {
		p.Want("POST$")
		p.Send("340 go\r\n")
		var lines []string
		for line := p.Line(); line != "." && line != "<EOF>"; line = p.Line() {
			lines = append(lines, line)
		}
		stored <- strings.Join(lines, "\n")
		p.Send("240 <1@x> ok\r\n")
	})
	article := func(header string) string { return header + "Subject: x\r\n\r\nbody\r\n." }
	for header, want := range map[string]string{
		"":                                 "441 Posting failed: the field Newsgroups is missing",
		"Newsgroups: comp.x\r\n":           "441 Posting failed: no such newsgroup",
		"Newsgroups: comp.a, comp.b\r\n":   "441 Posting failed: these newsgroups are on several servers",
		"Newsgroups: comp.c\r\n":           "441 Posting failed: the server is not available",
		"Newsgroups: a\r\nControl: x\r\n":  "441 Posting failed: control messages",
		"X: 1\r\n\r.\r\n":                  "441 Posting failed: a line holds",
		"X: \x00\r\n":                      "441 Posting failed: a line holds",
		"X: " + strings.Repeat("x", 5000):  "441 Posting failed: a line is too long",
		strings.Repeat("X: 0123\r\n", 9e3): "441 Posting failed: the header is too long",
	} {
		p.Ask("POST", "340 ")
		p.Ask(article(header), want)
	}
	p.Ask("POST", "340 ")
	p.Send("newsgroups: comp.x,\r\n\tcomp.a\r\nSubject: x\r\n\r\nbody\r\n..QUIT\r\n.\r\nDATE\r\n")
	p.Conn.(*net.TCPConn).CloseWrite() // what has been sent is carried out and answered
	p.Want("240 <1@x> ok$", "111 ", "<EOF>$")
	if got, want := <-stored, "newsgroups: comp.x,\n\tcomp.a\nSubject: x\n\nbody\n..QUIT"; got != want {
		t.Errorf("stored %q, want %q", got, want)
	}
}

// Without a prefix every shared mailbox is a group, and the users' are not walked through.
func TestServersWithoutPrefix(t *testing.T) {
	m := &logintest.Map{}
	for name, server := range map[mbox.Name]mbox.Server{
		"comp": "be1", "user.alice": "x1", "user.bob.x": "x2", "usenet.a": "be2", "DELETED.comp.5F": "x3", "example.org!user.a": "x4", "example.org!b": "x5", "zoo": "be3",
	} {
		m.Set(name, server, mbox.Active)
	}
	if got := (groups{"", m}).servers(); !slices.Equal(got, []mbox.Server{"be1", "be2", "be3"}) {
		t.Errorf("got %v", got)
	}
	if got := (groups{"usenet", m}).servers(); !slices.Equal(got, []mbox.Server{"be2"}) {
		t.Errorf("got %v", got)
	}
}

// Not every backend with shared mailboxes has an nntpd.
func TestBackendWithoutNews(t *testing.T) {
	m := &logintest.Map{}
	m.Set("comp.a", "be1", mbox.Active)
	m.Set("notes", "be2", mbox.Active)
	cfg := Config{Config: logintest.Config(t, backend.NNTP, m, nil)}
	of := func(ports map[backend.Service]int) backend.Settings {
		return backend.Settings{Host: "127.0.0.1", Ports: ports, TLS: backend.NoTLS, Authname: "murder", Password: "labpass"}
	}
	set := backend.New(backend.Config{Servers: map[mbox.Server]backend.Settings{
		"be1": of(map[backend.Service]int{backend.NNTP: logintest.Backend(t, news(dialogue("STAT <1@x>", "430 no", "LIST", "215 list\r\ncomp.a 0 1 y\r\n.")))}),
		"be2": of(map[backend.Service]int{backend.NNTP: logintest.ClosedPort(t), backend.IMAP: logintest.Backend(t, func(p *peer) { p.Send("* OK\r\n") })}),
	}})
	cfg.Backends = set
	conn, err := set.Dial(t.Context(), "be2", backend.IMAP)
	if err != nil {
		t.Fatal(err)
	}
	io.ReadAll(conn)
	conn.Close()
	s, err := New(cfg)
	if err != nil {
		t.Fatal(err)
	}
	p := logintest.Start(t, s, nil)()
	p.Want("200 ")
	p.Ask("AUTHINFO SASL PLAIN "+b64("\x00alice\x00secret"), "281 ")
	p.Ask("STAT <1@x>", "430 ")
	p.Ask("LIST", "215 ", "comp.a 0 1 y$", ".$")
}

// A group that has moved is found at its new place, and nobody takes it for deleted.
func TestGroupThatMoved(t *testing.T) {
	m := &logintest.Map{}
	m.Set("news.comp.a", "be1", mbox.Active)
	m.SetLater("news.comp.a", "be2", mbox.Active)
	dial := start(t, m, map[mbox.Server]int{
		"be1": logintest.Backend(t, news(dialogue("GROUP comp.a", "411 No such newsgroup"))),
		"be2": logintest.Backend(t, news(dialogue("GROUP comp.a", "211 1 4 4 comp.a", "STAT", "223 4 <4@x>"))),
	})
	p := dial()
	p.Want("200 ")
	p.Ask("AUTHINFO SASL PLAIN "+b64("\x00alice\x00secret"), "281 ")
	p.Ask("GROUP comp.a", "211 1 4 4 ")
	p.Ask("STAT", "223 4 ")
}
