package http

import (
	"cmp"
	"fmt"
	"io"
	"net/http"
	"slices"
	"strings"
	"testing"

	"murder/internal/mbox"
	"murder/proxy/login"
	"murder/proxy/login/logintest"
)

func newSyncSite(t *testing.T, handler http.HandlerFunc) (*site, *logintest.Replica) {
	replica := new(logintest.Replica)
	return newSite(t, handler, func(c *login.Config) { c.Uploads.Replication = replica }), replica
}

func TestChangesWaitAndUploadsNeedTheReplica(t *testing.T) {
	s, replica := newSyncSite(t, echo)
	jmap := func(call string) string { return `{"methodCalls": [["Email/query", {}, "0"], [` + call + `, "1"]]}` }
	for _, tc := range []struct {
		request, body string
		effect        effect
	}{
		{"PUT /dav/a.ics", "x", stores},
		{"MOVE /dav/a.ics", "", stores},
		{"POST /dav/calendars/user/alice/Default/", "events", stores},
		{"POST /dav/calendars/user/alice/Outbox/", "free/busy", reads},
		{"REPORT /dav/", "query", reads},
		{"DELETE /dav/a.ics", "", changes},
		{"MKCALENDAR /dav/a/", "", changes},
		{"PROPPATCH /dav/a/", "", changes},
		{"POST /jmap/upload/alice/", jmap(`"Email/get", {}`), stores},
		{"POST /jmap/", jmap(`"Email/get", {}`), reads},
		{"POST /jmap/", jmap(`"Email/import", {}`), stores},
		{"POST /jmap/", jmap(`"Email/set", {"create": null, "update": {"a": {"keywords/$seen": true}}, "destroy": ["b"]}`), changes},
		{"POST /jmap/", jmap(`"Email/set", {"update": {"a": {"mailboxIds/b": true}}}`), stores},
		{"POST /jmap/", jmap(`"Email/set", {"create": {"a": {}}}`), stores},
		{"POST /jmap/", jmap(`"Email/set", {"#update": {"resultOf": "0"}}`), stores},
		{"POST /jmap/", jmap(`"Email/get", {}` + strings.Repeat(" ", maxInspected)), stores},
		{"POST /jmap/", "compressed", stores},
	} {
		for _, state := range []logintest.ReplicaState{logintest.Confirming, logintest.Late, logintest.Absent} {
			t.Logf("%s %.150s, in state %d", tc.request, tc.body, state)
			replica.Set(state)
			before, c := s.requests.Load(), s.dial()
			c.send(tc.request, alice, fmt.Sprint("Content-Length: ", len(tc.body)))
			c.write(tc.body)

			if tc.effect == stores && state == logintest.Absent || tc.effect != reads && state == logintest.Late {
				c.want(503)
			} else if c.want(200).body != tc.body {
				t.Fatal("the body has changed")
			}
			if refused := s.requests.Load() == before; refused != (tc.effect == stores && state == logintest.Absent) {
				t.Fatalf("refused before it reached the backend: %t", refused)
			}
			c.Close()
		}
	}
}

func TestOnlyOwnMessagesWaitForOneUser(t *testing.T) {
	s, replica := newSyncSite(t, echo)
	for call, want := range map[string]mbox.Name{
		`"Email/set", {"accountId": "alice", "destroy": ["a"]}`:         "user.alice",
		`"Email/set", {"accountId": "bob", "destroy": ["a"]}`:           "",
		`"CalendarEvent/set", {"accountId": "alice", "destroy": ["a"]}`: "",
	} {
		body, c := `{"methodCalls": [[`+call+`, "0"]]}`, s.dial()
		c.send("POST /jmap/", alice, fmt.Sprint("Content-Length: ", len(body)))
		c.write(body)
		c.want(200)
		if got := replica.Last(); !slices.Contains(got, mbox.Stored{Mailbox: want, Change: mbox.ChangeMailbox}) {
			t.Errorf("%s waited for %v", call, got)
		}
	}
}

func TestJMAPCallNamesItsFolders(t *testing.T) {
	const all = "all"
	s, replica := newSyncSite(t, echo)
	for call, want := range map[string]string{
		`"Email/set", {"create": {"a": {"mailboxIds": {"y": true, "x": true}}}, "update": null}`: "x y",
		`"Email/set", {"update": {"a": {"mailboxIds/x": true}, "b": {"mailboxIds/x": true}}}`:    "x",
		`"Email/import", {"emails": {"a": {"mailboxIds": {"x": true}}}}`:                         "x",
		`"EmailSubmission/set", {"onSuccessUpdateEmail": {"#a": {"mailboxIds/x": true}}}`:        "x",
		`"CalendarEvent/set", {"create": {"a": {}}}`:                                             "",
		`"Email/set", {"create": {"a": {"mailboxIds": {"$inbox": true}}}}`:                       all,
		`"Email/set", {"create": {"a": {"mailboxIds": {"#new": true}}}}`:                         all,
		`"Email/set", {"create": {"a": {"mailboxIds": "x"}}}`:                                    all,
		`"Email/set", {"update": {"a": {"snoozed": {}}}}`:                                        all,
		`"Email/set", {"#update": {"resultOf": "0"}}`:                                            all,
		`"Email/set", []`:                   all,
		`"Mailbox/set", {"destroy": ["x"]}`: all,
	} {
		body, c := `{"methodCalls": [["Email/get", {}, "0"], [`+call+`, "1"]]}`, s.dial()
		c.send("POST /jmap/", alice, fmt.Sprint("Content-Length: ", len(body)))
		c.write(body)
		c.want(200)

		var got []string
		for _, stored := range replica.Last() {
			if stored.Subtree && stored.Mailbox == "user.alice" {
				got = append(got, cmp.Or(stored.ID, all))
			}
		}
		calendars := slices.Contains(replica.Last(), mbox.Stored{Mailbox: "user.alice.#calendars", Subtree: true})
		if strings.Join(got, " ") != want || want != all && !calendars {
			t.Errorf("%s waited for %v", call, replica.Last())
		}
	}
}

func TestDAVWaitsOnlyForCollections(t *testing.T) {
	s, replica := newSyncSite(t, echo)
	s.dial().ask(200, "DELETE /dav/a.ics", alice)
	if got := replica.Last(); !slices.Equal(got, []mbox.Stored{{Mailbox: "user.alice", Change: mbox.ChangeCollections}}) {
		t.Errorf("it waited for %v", got)
	}
}

func TestFailedUploadDoesNotWait(t *testing.T) {
	s, replica := newSyncSite(t, func(w http.ResponseWriter, _ *http.Request) { w.WriteHeader(http.StatusPreconditionFailed) })
	replica.Set(logintest.Late)
	s.dial().ask(412, "PUT /dav/a.ics", alice)
}

func TestLongResponseIsConfirmedAtItsEnd(t *testing.T) {
	const size = 2 * maxHeld
	finish := make(chan struct{}, 1)
	s, replica := newSyncSite(t, func(w http.ResponseWriter, r *http.Request) {
		w.Write(make([]byte, size))
		select {
		case <-finish:
		case <-r.Context().Done():
		}
	})

	for _, state := range []logintest.ReplicaState{logintest.Confirming, logintest.Late} {
		c := s.dial()
		c.send("POST /dav/import", alice)
		res, err := http.ReadResponse(c.in, nil)
		if err != nil {
			t.Fatal(err)
		}
		replica.Set(state)
		finish <- struct{}{}

		n, err := io.Copy(io.Discard, res.Body)
		res.Body.Close()
		if confirmed := state == logintest.Confirming; confirmed != (n == size) || confirmed != (err == nil) {
			t.Errorf("state %d: got %d of %d bytes: %v", state, n, size, err)
		}
	}
}

func TestWebSocketWaitsForTheReplica(t *testing.T) {
	s, replica := newSyncSite(t, func(w http.ResponseWriter, _ *http.Request) {
		conn, in, _ := http.NewResponseController(w).Hijack()
		defer conn.Close()
		io.WriteString(conn, "HTTP/1.1 101 Switching Protocols\r\nConnection: Upgrade\r\nUpgrade: websocket\r\n\r\n")
		io.Copy(conn, in)
	})
	c := s.dial()
	c.ask(101, "GET /jmap/ws/", alice, "Connection: Upgrade", "Upgrade: websocket")
	c.write("first\n")
	if line, err := c.in.ReadString('\n'); line != "first\n" {
		t.Fatalf("got %q: %v", line, err)
	}

	replica.Set(logintest.Late)
	c.write("second\n")
	c.wantClosed()
}
