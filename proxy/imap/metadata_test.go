package imap

import "testing"

// For a user without an INBOX the server has no entries.
func TestMetadataOfTheServer(t *testing.T) {
	r := newRig(t)
	d := r.login("A", "cyrus")
	for ask, want := range map[string]string{
		`"" /shared/comment`:                `* METADATA "" ("/shared/comment" NIL)`,
		`"" (/Private/Comment "/shared/x")`: `* METADATA "" ("/private/comment" NIL "/shared/x" NIL)`,
		`(DEPTH 1) "" /shared`:              `* METADATA "" ("/shared" NIL)`,
		`"" (MAXSIZE 10) (/shared/comment)`: `* METADATA "" ("/shared/comment" NIL)`,
		"\"\" {15+}\r\n/shared/comment":     `* METADATA "" ("/shared/comment" NIL)`,
		`("") /shared/comment`:              `* METADATA "" ("/shared/comment" NIL)`,
		`"" comment`:                        "x BAD ...",
		`"" ()`:                             "x BAD ...",
	} {
		d.send("x GETMETADATA " + ask)
		if d.expect(want); want[0] == '*' {
			d.expect("x OK ...")
		}
	}
}

func TestCoversServerEntry(t *testing.T) {
	for args, want := range map[string]bool{
		` (/shared/comment "/Shared/vendor/cmu/cyrus-imapd/server")`: true,
		` ("/private/*" "/shared/*")`:                                true,
		` (DEPTH infinity) /shared`:                                  true,
		` (MAXSIZE 99 depth 1) (/shared/vendor/cmu/cyrus-imapd)`:     true,
		` (DEPTH 1) /shared`:                                         false,
		` (DEPTH infinity) /private`:                                 false,
		` /shared/%`:                                                 false,
		` /shared`:                                                   false,
	} {
		if got := coversServerEntry(args); got != want {
			t.Errorf("%s: %v, want %v", args, got, want)
		}
	}
}
