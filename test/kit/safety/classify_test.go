package safety

import (
	"errors"
	"os"
	"testing"
)

func TestIfReply(t *testing.T) {
	for _, c := range []struct {
		got, want string
		marked    bool
	}{
		{"550 5.1.1", "250", true},
		{"550 5.1.1", "451", true},
		{"250 2.1.5", "550", true},
		{"451 4.4.2", "250", false},
		{"451 4.4.2", "550", false},
		{"552 5.3.4", "550", false},
		{"", "250", false},
	} {
		if marked := IfReply(c.got, c.want) == Violation; marked != c.marked {
			t.Errorf("%q instead of %q: marked is %t", c.got, c.want, marked)
		}
	}
}

func TestMailboxGone(t *testing.T) {
	for err, want := range map[error]bool{
		errors.New("EXAMINE INBOX: NO Mailbox does not exist"):  true,
		errors.New("EXAMINE INBOX: NO [UNAVAILABLE] Try again"): false,
		os.ErrNotExist: false,
		nil:            false,
	} {
		if got := MailboxGone(err); got != want {
			t.Errorf("%v: got %t", err, got)
		}
	}
}
