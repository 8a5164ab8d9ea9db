package simcyrus

import (
	"errors"
	"strings"
)

// failure is one of Cyrus's error codes, with its text (imap_err.et), and its response in replication (sync_support.c,
// sync_response).
type failure struct{ text, syncResponse string }

func (f *failure) Error() string { return f.text }

var (
	errNonexistent = &failure{"Mailbox does not exist", "IMAP_MAILBOX_NONEXISTENT No Such Mailbox"}
	errMoved       = &failure{"Mailbox has been moved to another server",
		"IMAP_MAILBOX_MOVED Mailbox exists with another name or uniqueid"}
	errNotSupported = &failure{"Operation is not supported on mailbox",
		"IMAP_MAILBOX_NOTSUPPORTED Operation is not supported on mailbox"}
	errChecksum = &failure{"Replication inconsistency detected", "IMAP_SYNC_CHECKSUM Checksum Failure"}
	errChanged  = &failure{"Remote mailbox changed since we read it", "IMAP_SYNC_CHANGED Changed since last sync"}

	errExists         = errors.New("Mailbox already exists")
	errHasChildren    = errors.New("Mailbox has children")
	errBadName        = errors.New("Invalid mailbox name")
	errDenied         = errors.New("Permission denied")
	errIO             = errors.New("System I/O error")
	errAgain          = errors.New("Transient Error, try again")
	errUnavailable    = errors.New("Server(s) unavailable to complete operation")
	errRemoteDenied   = errors.New("The remote Server(s) denied the operation")
	errUnknownCommand = errors.New("Unrecognized command")
)

func syncResponse(err error) string {
	if err == nil {
		return "OK success"
	}
	if f, ok := errors.AsType[*failure](err); ok {
		return "NO " + f.syncResponse
	}
	return "NO Unknown error"
}

// syncError follows sync_support.c, sync_parse_response.
func syncError(response string) error {
	for _, f := range []*failure{errNonexistent, errMoved, errNotSupported, errChecksum, errChanged} {
		if strings.Contains(response, f.syncResponse) {
			return f
		}
	}
	return errRemoteDenied
}

func ignoreMissing(err error) error {
	if errors.Is(err, errNonexistent) {
		return nil
	}
	return err
}
