package backendcheck

import (
	"errors"
	"strings"

	"murder/internal/imapclient"
)

// closed recognizes the effect of Cyrus's msg/shutdown file. The backend still greets, but ends a user's session with an alert
// (imapd.c, cmdloop), and refuses most LMTP commands with 421 4.3.2 (lmtpengine.c, lmtpmode).
func closed(err error) (r Result, ok bool) {
	if err == nil {
		return r, false
	}
	_, text, ok := strings.Cut(err.Error(), "421 4.3.2 ")
	if bye, isBye := errors.AsType[*imapclient.ByeError](err); isBye {
		text, ok = bye.Text, bye.Alert
	}
	r = result("shutdown", Problem, "closed by its msg/shutdown file (%.200q)", text)
	r.Closed = true
	return r, ok
}
