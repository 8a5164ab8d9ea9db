// Package imap is the IMAP frontend: it speaks to mail clients as one server and sends each command to
// the backend that holds the mailbox, as a Cyrus frontend does.
//
// The protocol is IMAP4rev1 (RFC 3501), or IMAP4rev2 (RFC 9051) if all backends have it, with ACL (4314), APPEND of several
// messages (3502), AUTHENTICATE with initial response (4959), CATENATE (4469), COMPRESS (4978), ENABLE
// (5161), ID (2971), IDLE (2177), LIST-EXTENDED (5258), LIST-METADATA (9590), LIST-MYRIGHTS (8440),
// LIST-STATUS (5819), LITERAL+ (7888), METADATA (5464), MULTISEARCH (7377), NAMESPACE (2342), QUOTA
// (9208), REPLACE (8508), SPECIAL-USE (6154), UNAUTHENTICATE (8437), UNSELECT (3691) and response codes
// of 5530. Whatever else all backends have in common and needs no more than relaying is offered as well.
//
// # How it works
//
// A session has one driver, a goroutine that reads commands and executes them by the table in
// verbs.go, and at most one connection to each backend, signed on as the user by proxy authorization.
// Names, their order and their rights come from the local copy of the mailbox map; backends are asked
// for what only they have. Commands about messages of the selected mailbox are relayed by their
// framing alone (lines and literals), so extensions we have never heard of pass; the client's tag is
// used towards the backend, because answers repeat it. A second goroutine, the pump, carries the
// answers back while any is outstanding or a mailbox is selected. Literals stream through one pooled
// buffer in either direction; whoever does not read stops the other side.
//
// Most clients are silent most of the time. On Linux a session that is in IDLE, or has been silent for two
// seconds after a command, holds no goroutine, and neither does the pump of its mailbox: their sockets
// are watched by one goroutine for all (see park.go), which starts another for whoever has something to
// read. So a session costs what it has to remember, and the kernel's two sockets. One that is compressed
// keeps its goroutines, as does one that is not logged in, or has sent half a line.
//
// The connection to the user's home backend outlives a session that ends in good order for some seconds, and serves
// the next one that has enabled the same extensions (see warm.go). Without one, the login there starts in the background once
// the password is verified (see earlylogin.go).
//
// # What is promised
//
//   - A client that has been told OK finds what it did, here at once and on every other frontend after
//     one barrier: look-ups that miss, refusals by rights, and all answers of the kind "there is none",
//     wait for a barrier; without a quorum they are NO [UNAVAILABLE]. What is on the map is served without a quorum.
//   - A backend that cannot be reached costs its own mailboxes only: NO [UNAVAILABLE], and the session
//     goes on. A hung backend counts as lost unless it holds the user's INBOX (see hang.go). A session that was connected
//     to the backend of its INBOX waits for that one, and gets BYE instead of NO (see homewait.go).
//   - A session survives a move of its selected mailbox and a restart of its backend, and is told what changed meanwhile
//     (see detach.go). If its view might be wrong it ends with BYE, or without a word inside a literal.
//   - A command is sent again at most once: if a connection that had been lying about ended before
//     any answer, and if the command may be executed twice.
//   - An incomplete command of the client is never completed towards a backend. Internal closing is
//     UNSELECT, never CLOSE, which expunges.
//   - With synchronous replication, a change is acknowledged only once it is confirmed (see replication.go and unreplicated.go).
//   - An unknown truth is never shown as an empty list: subscriptions in particular.
//   - Who has not asked for referrals (RFC 2193) never sees one, and a backend's own is passed to nobody: it means
//     "look again".
//   - A mailbox that is moved to another server, or gets another name, looks neither emptied nor deleted (see vanish.go).
//
// # Known gaps
//
// Names travel to the backends as the client wrote them, so all must agree on the namespace; one that
// does not is refused. In an APPEND of several messages only the first may be put together from parts
// on other servers. SEARCH over several mailboxes cannot be saved. NOTIFY, URLAUTH and
// ANNOTATEMORE are not offered. UNAUTHENTICATE is
// refused while the connection is compressed.
package imap
