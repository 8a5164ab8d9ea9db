package imap

// route says where a command is executed.
type route uint8

const (
	routeLocal    route = iota // here, from the map or from what the session knows
	routeRelay                 // passed on to the backend of the selected mailbox as it comes; others may follow before the answer
	routeSelected              // at the backend of the selected mailbox
	routeMailbox               // at the backend of the mailbox that an argument names
	routeHome                  // at the backend of the user's INBOX
	routeMany                  // at as many backends as it takes
	routeRefuse                // known, and not available here
)

// verb is one row of the command table. What the table says is what happens, for every row alike (see
// dispatch, ask and conclude); docs/reference/imap-verbs.md and the tests are made from it too.
type verb struct {
	name   string // "UID FETCH" in two words
	phases phase
	route  route
	// mailbox is which argument names the mailbox (or, for quota, its root), from 1; 0 for none.
	mailbox int
	// bare commands take no arguments.
	bare bool
	// stream commands deal with their literals as they come, as those do that are relayed. Those of the
	// others have been read when the function runs.
	stream bool
	// barrier: the map changes; it must show that before the client is told.
	barrier bool
	// readOnly commands change nothing on a backend. The others wait for a synchronous replica.
	readOnly bool
	// idempotent commands may be sent again, once, if a reused connection ended before any octet
	// of an answer.
	idempotent bool
	// admin commands exist for administrators only.
	admin bool
	// refers: of the clients that asked for referrals, who gets one (see elsewhere).
	refers referred
	run    func(*session, *command) error
	note   string // for the documentation
}

// needsMailbox reports whether a detached session must resume before the command.
func (v *verb) needsMailbox() bool {
	return v.phases == selected && v.name != "UNSELECT" || v.name == "NOOP"
}

// changes reports whether the command may change something on a backend.
func (v *verb) changes() bool { return !v.readOnly && v.route != routeLocal && v.route != routeRefuse }

// verbs is the command table by name. A name that is missing is unknown: BAD.
var verbs = make(map[string]*verb)

func init() {
	for _, v := range table() {
		verbs[v.name] = &v
	}
}

// table is a function because its functions lead back to it.
//
// Not there on purpose: replication (SYNCAPPLY and others), LOCALCREATE, LOCALDELETE, LOCALAPPEND
// and MUPDATEPUSH, which are words between servers.
func table() []verb {
	const fetchNote = `Waits for the replica only if it may have set \Seen.`
	return []verb{
		{name: "CAPABILITY", phases: anyPhase, bare: true, run: (*session).capability, note: "Lists what all backends support, also before login."},
		{name: "NOOP", phases: anyPhase, route: routeRelay, readOnly: true, bare: true, run: (*session).noop, note: "Handled by the frontend if no mailbox is selected."},
		{name: "LOGOUT", phases: anyPhase, bare: true, run: (*session).logout},
		{name: "ID", phases: anyPhase, run: (*session).ident, note: "The frontend identifies itself, and passes the client's ID and address to the backends."},

		{name: "STARTTLS", phases: fresh, bare: true, run: (*session).starttls},
		{name: "AUTHENTICATE", phases: fresh, stream: true, run: (*session).authenticate},
		{name: "LOGIN", phases: fresh, stream: true, run: (*session).login},

		{name: "ENABLE", phases: loggedIn, run: (*session).enable, note: "Repeated on each backend connection before it is used."},
		{name: "NAMESPACE", phases: loggedIn, bare: true, run: (*session).namespace},
		{name: "COMPRESS", phases: loggedIn, run: (*session).compress, note: "Compresses only the client's connection."},
		{name: "UNAUTHENTICATE", phases: loggedIn, bare: true, run: (*session).unauthenticate},
		{name: "IDLE", phases: loggedIn, stream: true, bare: true, run: (*session).idle, note: "A backend without IDLE is polled."},

		{name: "SELECT", phases: loggedIn, route: routeMailbox, readOnly: true, mailbox: 1, idempotent: true, refers: everybody, run: (*session).selectMailbox},
		{name: "EXAMINE", phases: loggedIn, route: routeMailbox, readOnly: true, mailbox: 1, idempotent: true, refers: everybody, run: (*session).selectMailbox},
		{name: "CLOSE", phases: selected, route: routeSelected, bare: true, run: (*session).unselect},
		{name: "UNSELECT", phases: selected, route: routeSelected, readOnly: true, bare: true, run: (*session).unselect},

		{name: "CHECK", phases: selected, route: routeRelay, readOnly: true, run: (*session).relay},
		{name: "EXPUNGE", phases: selected, route: routeRelay, run: (*session).relay},
		{name: "FETCH", phases: selected, route: routeRelay, run: (*session).relay, note: fetchNote},
		{name: "STORE", phases: selected, route: routeRelay, run: (*session).relay},
		{name: "SEARCH", phases: selected, route: routeRelay, readOnly: true, run: (*session).relay},
		{name: "SORT", phases: selected, route: routeRelay, readOnly: true, run: (*session).relay},
		{name: "THREAD", phases: selected, route: routeRelay, readOnly: true, run: (*session).relay},
		{name: "UID EXPUNGE", phases: selected, route: routeRelay, run: (*session).relay},
		{name: "UID FETCH", phases: selected, route: routeRelay, run: (*session).uidFetch, note: fetchNote},
		{name: "UID STORE", phases: selected, route: routeRelay, run: (*session).relay},
		{name: "UID SEARCH", phases: selected, route: routeRelay, readOnly: true, run: (*session).relay},
		{name: "UID SORT", phases: selected, route: routeRelay, readOnly: true, run: (*session).relay},
		{name: "UID THREAD", phases: selected, route: routeRelay, readOnly: true, run: (*session).relay},
		{name: "UIDBATCHES", phases: selected, route: routeRelay, readOnly: true, run: (*session).relay},
		{name: "CANCELUPDATE", phases: selected, route: routeRelay, readOnly: true, run: (*session).relay},

		{name: "COPY", phases: selected, route: routeMailbox, mailbox: 2, run: (*session).copyMessages, note: "Between backends it uses one APPEND, so all messages are copied or none."},
		{name: "MOVE", phases: selected, route: routeMailbox, mailbox: 2, run: (*session).copyMessages, note: "Between backends, and with synchronous replication, it copies, then expunges. A failure can leave a duplicate, but loses nothing."},
		{name: "UID COPY", phases: selected, route: routeMailbox, mailbox: 2, run: (*session).copyMessages},
		{name: "UID MOVE", phases: selected, route: routeMailbox, mailbox: 2, run: (*session).copyMessages},
		{name: "APPEND", phases: loggedIn, route: routeMailbox, mailbox: 1, stream: true, refers: everybody, run: (*session).appendMessage, note: "Messages are streamed; the frontend does not store them."},
		{name: "REPLACE", phases: selected, route: routeMailbox, mailbox: 2, stream: true, run: (*session).replace, note: "Between backends, and with synchronous replication, it appends, then expunges."},
		{name: "UID REPLACE", phases: selected, route: routeMailbox, mailbox: 2, stream: true, run: (*session).replace},

		{name: "STATUS", phases: loggedIn, route: routeMailbox, readOnly: true, mailbox: 1, idempotent: true, refers: whereSet, run: (*session).atMailbox},
		{name: "SETACL", phases: loggedIn, route: routeMailbox, mailbox: 1, idempotent: true, barrier: true, refers: administrators, run: (*session).atMailbox},
		{name: "DELETEACL", phases: loggedIn, route: routeMailbox, mailbox: 1, barrier: true, refers: administrators, run: (*session).atMailbox},
		{name: "GETQUOTAROOT", phases: loggedIn, route: routeMailbox, readOnly: true, mailbox: 1, idempotent: true, run: (*session).atMailbox},
		{name: "GETQUOTA", phases: loggedIn, route: routeMailbox, readOnly: true, mailbox: 1, idempotent: true, run: (*session).quota, note: "Refused if the quota root spans several backends."},
		{name: "SETQUOTA", phases: loggedIn, route: routeMailbox, mailbox: 1, run: (*session).quota},
		{name: "SETMETADATA", phases: loggedIn, route: routeMailbox, mailbox: 1, run: (*session).setMetadata, note: "Private entries of the server (\"\") are stored on the backend of the user's INBOX. Shared ones, such as motd, must be set on each backend."},
		{name: "RECONSTRUCT", phases: loggedIn, route: routeMailbox, mailbox: 1, admin: true, run: (*session).atMailbox},
		{name: "DUMP", phases: loggedIn, route: routeMailbox, readOnly: true, mailbox: 1, admin: true, run: (*session).atMailbox},

		{name: "CREATE", phases: loggedIn, route: routeMailbox, mailbox: 1, barrier: true, refers: administrators, run: (*session).create, note: "On the parent's backend. Without a parent, on the backend that the administrator or imap.placement chooses."},
		{name: "DELETE", phases: loggedIn, route: routeMailbox, mailbox: 1, barrier: true, refers: everybody, run: (*session).remove},
		{name: "RENAME", phases: loggedIn, route: routeMailbox, mailbox: 1, barrier: true, run: (*session).rename, note: "With a location, moves the mailbox to that backend or partition. Refused if the new parent is on another backend."},
		{name: "XFER", phases: loggedIn, route: routeMany, mailbox: 1, barrier: true, admin: true, run: (*session).xfer, note: "Moves whole users and shared mailboxes. Runs on the backend that holds each."},

		{name: "GETACL", phases: loggedIn, mailbox: 1, run: (*session).getACL},
		{name: "MYRIGHTS", phases: loggedIn, mailbox: 1, run: (*session).myRights},
		{name: "LISTRIGHTS", phases: loggedIn, mailbox: 1, run: (*session).listRights},

		{name: "LIST", phases: loggedIn, route: routeMany, readOnly: true, idempotent: true, run: (*session).list, note: "Served from the map. Backends are queried only for STATUS, METADATA, SPECIAL-USE and subscriptions."},
		{name: "XLIST", phases: loggedIn, route: routeMany, readOnly: true, idempotent: true, run: (*session).xlist},
		{name: "RLIST", phases: loggedIn, route: routeMany, readOnly: true, idempotent: true, run: (*session).remoteList, note: "Like LIST; the client also declares that it follows referrals."},
		{name: "LSUB", phases: loggedIn, route: routeHome, readOnly: true, idempotent: true, run: (*session).lsub},
		{name: "RLSUB", phases: loggedIn, route: routeHome, readOnly: true, idempotent: true, run: (*session).remoteSubscribed, note: "Like LSUB; the client also declares that it follows referrals."},
		{name: "SUBSCRIBE", phases: loggedIn, route: routeHome, idempotent: true, run: (*session).subscribe},
		{name: "UNSUBSCRIBE", phases: loggedIn, route: routeHome, idempotent: true, run: (*session).subscribe},
		{name: "GETMETADATA", phases: loggedIn, route: routeMany, readOnly: true, idempotent: true, run: (*session).getMetadata, note: "Entries of the server (\"\") come from the backend of the user's INBOX."},
		{name: "ESEARCH", phases: loggedIn, route: routeMany, readOnly: true, idempotent: true, run: (*session).esearch, note: "Uses separate backend connections for all but the selected mailbox."},

		{name: "GETUSERGROUP", phases: loggedIn, route: routeHome, readOnly: true, admin: true, run: (*session).atHome},
		{name: "SETUSERGROUP", phases: loggedIn, route: routeHome, admin: true, run: (*session).atHome},
		{name: "UNSETUSERGROUP", phases: loggedIn, route: routeHome, admin: true, run: (*session).atHome},

		{name: "GETANNOTATION", phases: loggedIn, route: routeRefuse, run: (*session).notHere},
		{name: "SETANNOTATION", phases: loggedIn, route: routeRefuse, run: (*session).notHere},
		{name: "GENURLAUTH", phases: loggedIn, route: routeRefuse, run: (*session).notHere},
		{name: "RESETKEY", phases: loggedIn, route: routeRefuse, run: (*session).notHere},
		{name: "URLFETCH", phases: loggedIn, route: routeRefuse, run: (*session).notHere},
		{name: "UNDUMP", phases: loggedIn, route: routeRefuse, stream: true, run: (*session).notHere},
	}
}

// notHere answers commands that are known elsewhere and have no meaning in front of several servers.
func (s *session) notHere(*command) error { return errNotHere }
