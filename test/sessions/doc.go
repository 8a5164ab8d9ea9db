// Package sessions tests that open IMAP sessions survive a move, a restart and a crash of real Cyrus backends, and that they
// are closed whenever their view might be wrong.
package sessions
