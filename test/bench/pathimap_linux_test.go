package bench

import (
	"fmt"
	"io/fs"
	"net"
	"os"
	"os/exec"
	"path/filepath"
	"time"

	"murder/test/kit/slowlink"
)

const (
	pipelineLength = 1000
	hoardedFolders = 2000
	farRoundTrip   = 20 * time.Millisecond
)

var imapPaths = []path{
	{name: "Thunderbird", title: "Thunderbird starts, gets 20 new messages and marks one as read", writes: true, sides: coldIMAP, run: thunderbird},
	{name: "phone", title: "A phone polls the inbox and gets 5 new messages", sides: coldIMAP, run: phone},
	{name: "Roundcube-login", title: "Roundcube shows the inbox and all unread counts", sides: warmIMAP, run: roundcubeLogin},
	{name: "Roundcube-message", title: "Roundcube shows an unread message", writes: true, sides: warmIMAP, run: roundcubeMessage},
	{name: "mbsync-first", title: "`mbsync` downloads all folders", rounds: 3, sides: coldIMAP, run: mbsyncFirst},
	{name: "mbsync-again", title: "`mbsync` finds nothing new", rounds: 5, sides: syncedIMAP, run: mbsyncAgain},
	{name: "pipelined-STORE", title: "1,000 pipelined STOREs", writes: true, rounds: 3, sides: warmIMAP, run: pipelinedStores},
	{name: "pipelined-FETCH", title: "1,000 pipelined FETCHes of flags", sides: warmIMAP, run: pipelinedFetches},
	{name: "first-login-near", title: "First login to the first message", rounds: firstLoginRounds, sides: newcomerIMAP, run: firstLoginNear},
	{name: "first-login-far", title: "The same with a round trip of 20 ms", rounds: firstLoginRounds, sides: farIMAP, run: firstLoginFar},
	{name: "LIST-STATUS", title: "LIST-STATUS of 50 and 500 folders", sides: warmIMAP, run: listReader},
}

func warmIMAP(s *pathSite) []side { return s.sidesOf(imapService, s.cluster.Addr("f1", "imaps")) }

// coldIMAP is for clients that log in too rarely to find a cached backend connection.
func coldIMAP(s *pathSite) []side { return s.sidesOf(imapService, s.cluster.Addr("f2", "imaps")) }

func newcomerIMAP(s *pathSite) []side {
	s.once("newcomers", func() {
		s.createUsers(s.backend, s.newcomers)
		for _, user := range s.newcomers {
			s.asUser(s.backend, user, "SELECT INBOX") // or the first side would clear \Recent for the others
		}
		s.awaitBacklog()
	})
	return warmIMAP(s)
}

func farIMAP(s *pathSite) []side {
	sides := newcomerIMAP(s)
	for i := range sides {
		link, err := slowlink.Open(1<<30, farRoundTrip/2)
		s.check(err)
		s.Cleanup(link.Close)
		link.To(sides[i].addr)
		sides[i].addr = link.Addr()
	}
	return sides
}

// inbox returns the number of the reader's messages there, which is also the last UID.
func (s *pathSite) inbox() int { return s.sized(readerInbox) }

// newest returns the UIDs of the reader's latest messages.
func (s *pathSite) newest(count int) string { return fmt.Sprint(s.inbox()-count+1, ":", s.inbox()) }

func (s *pathSite) login(at side, user string) *pathClient {
	c := s.dialTLS(at, "* OK")
	c.do("LOGIN " + user + " " + password)
	return c
}

// clearFlag gives each side the same work to do.
func (s *pathSite) clearFlag(uids, flag string) {
	s.asUser(s.backend, s.reader, "SELECT INBOX", fmt.Sprintf("UID STORE %s -FLAGS.SILENT (%s)", uids, flag))
	s.awaitReplica()
}

// The listing follows DiscoverMailboxList and Lsub in Thunderbird's mailnews/imap/src/nsImapProtocol.cpp, for a server with
// LIST-EXTENDED. The login and the FETCH items are those of its published protocol logs.
func thunderbird(s *pathSite, at side, _ int) time.Duration {
	const headers = "From To Cc Bcc Subject Date Message-ID Priority X-Priority References Newsgroups In-Reply-To Content-Type Reply-To"

	s.clearFlag(s.newest(1), `\Seen`)
	return timed(func() {
		c := s.dialTLS(at, "* OK")
		defer c.Close()
		c.continued("authenticate PLAIN", plainResponse("", s.reader))
		c.do("namespace")
		c.compress()
		c.do(`ID ("name" "Thunderbird" "version" "128.0")`, `xlist "" "%"`, `xlist "" "%/%"`)
		c.want(len(s.folders), "LIST", `list (subscribed) "" "*" return (special-use)`)
		c.do(`list (subscribed) "" "Other Users/*" return (special-use)`, `list (subscribed) "" "Shared Folders/*" return (special-use)`,
			`list "" "INBOX"`, `select "INBOX"`, `myrights "INBOX"`, `getacl "INBOX"`, `getquotaroot "INBOX"`)

		c.want(s.inbox(), "FETCH", "UID fetch 1:* (FLAGS)")
		c.want(20, "FETCH", "UID fetch "+s.newest(20)+" (UID RFC822.SIZE FLAGS BODY.PEEK[HEADER.FIELDS ("+headers+")])")
		c.want(20, "FETCH", "UID fetch "+s.newest(20)+" (UID RFC822.SIZE BODY.PEEK[])")
		c.want(1, "FETCH", fmt.Sprintf(`uid store %d +Flags (\Seen)`, s.inbox()))
		c.continued("IDLE", "DONE")
	})
}

// From Thunderbird for Android (K-9 Mail): open in RealImapConnection.kt, and getMessages and fetch in RealImapFolder.kt.
// It shows the latest 25 messages.
func phone(s *pathSite, at side, _ int) time.Duration {
	const headers = "date subject from content-type to cc bcc reply-to message-id references in-reply-to list-post list-unsubscribe sender"

	return timed(func() {
		c := s.dialTLS(at, "* OK")
		defer c.Close()
		c.continued("AUTHENTICATE PLAIN", plainResponse("", s.reader))
		c.compress()
		c.do(`ID ("name" "K-9 Mail" "version" "8.0")`, "NAMESPACE", `SELECT "INBOX"`)

		c.want(1, "SEARCH", "UID SEARCH "+s.newest(25)+" NOT DELETED")
		c.want(5, "FETCH", "UID FETCH "+s.newest(5)+" (UID FLAGS INTERNALDATE RFC822.SIZE BODY.PEEK[HEADER.FIELDS ("+headers+")])")
		c.want(5, "FETCH", "UID FETCH "+s.newest(5)+" (UID BODY.PEEK[])")
		c.want(25, "FETCH", "UID FETCH "+s.newest(25)+" (UID FLAGS)")
	})
}

// roundcubeRequest is the session of one HTTP request, as in program/lib/Roundcube/rcube_imap_generic.php.
func (s *pathSite) roundcubeRequest(at side, commands func(*pathClient)) {
	c := s.dialTLS(at, "* OK")
	defer c.Close()
	c.do("AUTHENTICATE PLAIN " + plainResponse("", s.reader))
	commands(c)
	c.do("LOGOUT")
}

const roundcubeItems = "UID RFC822.SIZE FLAGS INTERNALDATE %sBODY.PEEK[HEADER.FIELDS " +
	"(DATE FROM TO SUBJECT CONTENT-TYPE CC REPLY-TO LIST-POST DISPOSITION-NOTIFICATION-TO X-PRIORITY)]"

// The three requests after a login: index.php, list.php and getunread.php in Roundcube's program/actions/mail.
func roundcubeLogin(s *pathSite, at side, _ int) time.Duration {
	const subscribed = `LIST (SUBSCRIBED) "" "*"`

	return timed(func() {
		s.roundcubeRequest(at, func(c *pathClient) {
			c.do("NAMESPACE", `LIST (SPECIAL-USE) "" "*"`)
			c.want(len(s.folders), "LIST", subscribed)
			c.do("GETQUOTAROOT INBOX")
		})
		s.roundcubeRequest(at, func(c *pathClient) {
			c.do("STATUS INBOX (MESSAGES UNSEEN)", "SELECT INBOX")
			c.want(1, "ESEARCH", "UID SEARCH RETURN (ALL) ALL")
			c.want(50, "FETCH", fmt.Sprintf("UID FETCH %s ("+roundcubeItems+")", s.newest(50), ""))
			c.do("GETQUOTAROOT INBOX")
		})
		s.roundcubeRequest(at, func(c *pathClient) {
			c.want(len(s.folders), "LIST", subscribed)
			for _, folder := range s.folders {
				c.want(1, "STATUS", fmt.Sprintf("STATUS %q (MESSAGES UNSEEN)", folder))
			}
		})
	})
}

// From Roundcube's program/actions/mail/show.php.
func roundcubeMessage(s *pathSite, at side, _ int) time.Duration {
	s.clearFlag(s.newest(1), `\Seen`)
	return timed(func() {
		s.roundcubeRequest(at, func(c *pathClient) {
			c.do("SELECT INBOX")
			c.want(1, "FETCH", fmt.Sprintf("UID FETCH %d ("+roundcubeItems+")", s.inbox(), "BODYSTRUCTURE "))
			c.want(1, "FETCH", fmt.Sprintf("UID FETCH %d (BINARY.PEEK[1])", s.inbox()))
			c.do(fmt.Sprintf(`UID STORE %d +FLAGS.SILENT (\Seen)`, s.inbox()))
		})
	})
}

const mbsyncConfig = `IMAPStore far
Host %s
Port %s
User %s
Pass %s
SSLType IMAPS
CertificateFile %s
AuthMechs LOGIN

MaildirStore near
Path %[6]s/
Inbox %[6]s/INBOX
SubFolders Verbatim

Channel all
Far :far:
Near :near:
Patterns *
Create Near
SyncState *
`

// mbsync runs the real program. All sides share one Maildir.
func (s *pathSite) mbsync(at side) time.Duration {
	host, port, _ := net.SplitHostPort(at.addr)
	maildir, config := filepath.Join(s.dir, "Maildir"), filepath.Join(s.dir, "mbsyncrc")
	s.check(os.MkdirAll(maildir, 0o700))
	// mbsync verifies only host names.
	s.check(os.WriteFile(filepath.Join(os.TempDir(), "hosts"), []byte("127.0.0.1 localhost\n"+host+" "+s.tls.ServerName+"\n"), 0o644))
	s.check(os.WriteFile(config, fmt.Appendf(nil, mbsyncConfig, s.tls.ServerName, port, s.reader, password, s.cert, maildir), 0o600))

	took := timed(func() {
		if out, err := exec.Command("mbsync", "--quiet", "--config", config, "all").CombinedOutput(); err != nil {
			s.Fatalf("%s: mbsync: %v: %s", at.name, err, out)
		}
	})

	messages, err := fs.Glob(os.DirFS(maildir), "INBOX/*/*,U=*")
	s.check(err)
	if len(messages) != s.inbox() {
		s.Fatalf("%s: mbsync has %d messages in the inbox, want %d", at.name, len(messages), s.inbox())
	}
	s.done["mbsync"] = true
	return took
}

func mbsyncFirst(s *pathSite, at side, _ int) time.Duration {
	s.check(os.RemoveAll(filepath.Join(s.dir, "Maildir")))
	return s.mbsync(at)
}

func syncedIMAP(s *pathSite) []side {
	sides := coldIMAP(s)
	s.once("mbsync", func() { s.mbsync(sides[1]) })
	return sides
}

func mbsyncAgain(s *pathSite, at side, _ int) time.Duration { return s.mbsync(at) }

func (s *pathSite) pipeline(format string) []string {
	commands := make([]string, pipelineLength)
	for i := range commands {
		commands[i] = fmt.Sprintf(format, 1+i%s.inbox())
	}
	return commands
}

func pipelinedStores(s *pathSite, at side, _ int) time.Duration {
	s.clearFlag("1:*", `\Flagged`)
	c := s.login(at, s.reader)
	defer c.Close()
	c.do("SELECT INBOX")

	took := timed(func() { c.want(0, "BYE", s.pipeline(`UID STORE %d +FLAGS.SILENT (\Flagged)`)...) })
	c.want(1, fmt.Sprintf(`ESEARCH (TAG "t%d") COUNT %d`, c.tag+1, min(pipelineLength, s.inbox())), "SEARCH RETURN (COUNT) FLAGGED")
	return took
}

func pipelinedFetches(s *pathSite, at side, _ int) time.Duration {
	c := s.login(at, s.reader)
	defer c.Close()
	c.do("SELECT INBOX")
	return timed(func() { c.want(pipelineLength, "FETCH", s.pipeline("FETCH %d (FLAGS)")...) })
}

func (s *pathSite) firstMessage(at side, user string) time.Duration {
	return timed(func() {
		c := s.login(at, user)
		defer c.Close()
		c.do("SELECT INBOX")
		c.want(1, "FETCH", "FETCH 1 (BODY.PEEK[])")
	})
}

func firstLoginNear(s *pathSite, at side, round int) time.Duration {
	return s.firstMessage(at, s.newcomers[round-1])
}

// The link does not delay TCP's handshake, so that round trip is added.
func firstLoginFar(s *pathSite, at side, round int) time.Duration {
	return farRoundTrip + s.firstMessage(at, s.newcomers[firstLoginRounds+round-1])
}

func (s *pathSite) listStatus(at side, user string, folders int) time.Duration {
	c := s.login(at, user)
	defer c.Close()
	c.do("STATUS INBOX (MESSAGES)") // the login at the backend is not part of this path
	return timed(func() { c.want(folders, "STATUS", `LIST "" "*" RETURN (STATUS (MESSAGES UNSEEN UIDNEXT UIDVALIDITY))`) })
}

func listReader(s *pathSite, at side, _ int) time.Duration {
	return s.listStatus(at, s.reader, len(s.folders))
}

func hoarderIMAP(s *pathSite) []side {
	s.asUser(s.backend, admin, "CREATE user/"+s.hoarder)
	s.fillUser(s.backend, s.hoarder, hoardedFolders**pathPercent/100, 1, 0)
	s.awaitBacklog()
	return warmIMAP(s)
}

func listHoarder(s *pathSite, at side, _ int) time.Duration {
	return s.listStatus(at, s.hoarder, hoardedFolders**pathPercent/100)
}
