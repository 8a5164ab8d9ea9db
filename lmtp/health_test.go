package lmtp

import "testing"

func TestWhichRepliesAreSpoolErrors(t *testing.T) {
	for _, c := range []struct {
		code int
		text string
		want bool
	}{
		{451, "4.3.0 System I/O error", true},
		{451, "4.3.1 cannot copy message to temporary file: No space left on device", true},
		{451, "4.2.0 Mailbox has an invalid format", false},
		{452, "4.2.2 Over quota", false},
		{550, "5.7.1 451 4.3.0 System I/O error", false}, // a Sieve script's
	} {
		if rep := (reply{code: c.code, lines: []string{c.text}}); rep.isSpoolError() != c.want {
			t.Errorf("%v: want %v", rep, c.want)
		}
	}
}
