package imap

import (
	"context"
	"errors"
	"fmt"

	"murder/internal/backend"
	"murder/internal/imapclient"
	"murder/internal/imapwire"
	"murder/internal/locate"
	"murder/internal/mbox"
)

// result is the end of a command as the client sees it. It is an error so that a step deep inside
// can end the command; no more than that.
type result struct {
	status string // OK, NO, BAD
	code   string // RFC 5530 and others, without brackets
	text   string
}

func (r *result) Error() string {
	if r.code == "" {
		return r.status + " " + r.text
	}
	return r.status + " [" + r.code + "] " + r.text
}

func ok(text string) *result        { return &result{"OK", "", text} }
func okCode(code, t string) *result { return &result{"OK", code, t} }
func no(code, text string) *result  { return &result{"NO", code, text} }
func bad(text string) *result       { return &result{"BAD", "", text} }

// The answers that several commands share. Without the right to look a mailbox up, a mailbox that
// is there gets the same answer as one that is not.
var (
	errNoMailbox    = no("NONEXISTENT", "Mailbox does not exist")
	errNoInbox      = no("NONEXISTENT", "You have no INBOX on any server")
	errTryCreate    = no("TRYCREATE", "Mailbox does not exist")
	errPermission   = no("NOPERM", "Permission denied")
	errTooBig       = no("TOOBIG", "Message too large")
	errMapUnknown   = no("UNAVAILABLE", "The mailbox list cannot be confirmed now, try again later")
	errBackendDown  = no("UNAVAILABLE", "The server of this mailbox is not available, try again later")
	errMoving       = no("UNAVAILABLE", "The mailbox is being moved, try again later")
	errOutcome      = no("UNAVAILABLE", "The server of this mailbox was lost; the outcome is unknown")
	errTooMany      = no("LIMIT", "You have too many sessions, close one and try again")
	errBadName      = no("CANNOT", "Invalid mailbox name")
	errNotHere      = no("CANNOT", "Not available on this server")
	errMisplaced    = bad("Unexpected literal")
	errUnclosed     = bad("Unterminated quoted string")
	errNotSelected  = bad("No mailbox is selected")
	errNeedsLogin   = bad("Log in first")
	errAlreadyKnown = bad("Already logged in")
)

// byeAlert returns the text for the user if a backend closed the connection with BYE [ALERT], as after cyr_deny.
func byeAlert(err error) (text string, ok bool) {
	var bye *imapclient.ByeError
	if errors.As(err, &bye) && bye.Alert {
		return bye.Text, true
	}
	return "", false
}

// answer turns what a command's function returned into a result.
func answer(err error) *result {
	var r *result
	if errors.As(err, &r) {
		return r
	}
	if text, ok := byeAlert(err); ok {
		return no("ALERT", text)
	}
	switch {
	case errors.Is(err, imapwire.ErrSyntax):
		return bad(fmt.Sprintf("%v", err))
	case errors.Is(err, imapclient.ErrMultipleCommands):
		return errMisplaced
	case errors.Is(err, errLost):
		return errOutcome
	case errors.Is(err, backend.ErrDown), errors.Is(err, locate.ErrFenced), errors.Is(err, context.DeadlineExceeded):
		return errBackendDown
	case errors.Is(err, mbox.ErrBadName):
		return errBadName
	case errors.Is(err, mbox.ErrNotMailbox):
		return errNoMailbox
	case errors.Is(err, locate.ErrMissing):
		return no("UNAVAILABLE", "Mailbox is temporarily unavailable on its server")
	case errors.Is(err, mbox.ErrUnavailable), errors.Is(err, mbox.ErrUnknownOutcome), errors.Is(err, context.Canceled):
		return errMapUnknown
	}
	return no("SERVERBUG", "Internal error")
}
