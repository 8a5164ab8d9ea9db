package cyrusadmin

import (
	"errors"
	"testing"

	"murder/internal/imapclient"
	"murder/internal/imapclient/imaptest"
	"murder/internal/mbox"
)

func client(t *testing.T, script ...string) *Client {
	t.Helper()
	return New(imaptest.Connect(t, script...), mbox.Namespace{Dot: true})
}

const syncGet = "TAG SYNCGET MAILBOXES ()\r\n"

func TestLookup(t *testing.T) {
	for listing, want := range map[string]Presence{
		"": Absent,
		"* LIST (\\HasChildren) \".\" user.al\r\n": Present,
		"* LIST () \".\" {7}\r\nuser.al\r\n":       Present,
		"* LIST (\\Noselect) \".\" user.al\r\n":    Placeholder,
		"* LIST (\\NonExistent) \".\" user.al\r\n": Placeholder,
	} {
		script := []string{"TAG LIST \"\" user.al\r\n", listing + "TAG OK done\r\n"}
		if want != Present {
			script = append(script, syncGet, "TAG OK success\r\n")
		}
		c := client(t, script...)
		if got, err := c.Lookup(t.Context(), "user.al"); got != want || err != nil {
			t.Errorf("%q: got %v, %v, want %v", listing, got, err, want)
		}
	}
}

// That an ordinary user does not see a mailbox proves nothing.
func TestLookupNeedsAdmin(t *testing.T) {
	for _, refusal := range []string{"BAD Unrecognized command", "NO only administrators may use Syncget command"} {
		c := client(t, "TAG LIST \"\" user.al\r\n", "TAG OK done\r\n", syncGet, "TAG "+refusal+"\r\n")
		if got, err := c.Lookup(t.Context(), "user.al"); got != Unknown || !errors.Is(err, ErrNotAdmin) {
			t.Errorf("%s: got %v, %v", refusal, got, err)
		}
	}
}

func TestCreate(t *testing.T) {
	c := client(t, "TAG CREATE \"user.al.a b\"\r\n", "TAG OK done\r\n")
	if err := c.Create(t.Context(), "user.al.a b"); err != nil {
		t.Error(err)
	}
}

func TestFreeSpace(t *testing.T) {
	request := `TAG GETMETADATA "" ` + spaceEntry + "\r\n"
	responding := func(value string) *Client {
		return client(t, request, `* METADATA "" (`+spaceEntry+" "+value+")\r\nTAG OK done\r\n", "TAG "+endProcess+"\r\n", "TAG BAD too large\r\n")
	}
	if got, err := responding(`"5000;9000"`).FreeSpace(t.Context()); got != (Space{5000, 9000}) || err != nil {
		t.Errorf("got %v, %v", got, err)
	}
	if got, err := responding("NIL").FreeSpace(t.Context()); err == nil {
		t.Errorf("got %v for NIL", got)
	}
}

func TestXfer(t *testing.T) {
	c := client(t, "TAG XFER \"user.al\" \"be2\" fast\r\n", "* OK USER al\r\nTAG OK done\r\n",
		"TAG XFER \"user.al\" \"be2\"\r\n", "* NO USER al (Bad protocol)\r\nTAG OK done\r\n")
	if err := c.Xfer(t.Context(), "user.al", "be2!fast"); err != nil {
		t.Error(err)
	}
	var refused *imapclient.StatusError
	if err := c.Xfer(t.Context(), "user.al", "be2!"); !errors.As(err, &refused) || refused.Text != "USER al (Bad protocol)" {
		t.Errorf("got %v", err)
	}
	if err := c.Xfer(t.Context(), "user.al", "be2!a b"); err == nil {
		t.Error("a partition name with a space was sent")
	}
}

func TestFreeOnEachPartition(t *testing.T) {
	for emptiest, want := range map[string]int64{`"5;9"`: 5120, `"4;6"`: 0, "NIL": 0} {
		c := client(t, `TAG GETMETADATA "" `+spaceEntry+"\r\n", `* METADATA "" (`+spaceEntry+" \"5;9\")\r\nTAG OK done\r\n",
			`TAG GETMETADATA "" `+emptiestEntry+"\r\n", `* METADATA "" (`+emptiestEntry+" "+emptiest+")\r\nTAG OK done\r\n",
			"TAG "+endProcess+"\r\n", "TAG BAD too large\r\n")
		if got, err := c.FreeOnEachPartition(t.Context()); got != want || (err == nil) != (want > 0) {
			t.Errorf("%s: got %d, %v", emptiest, got, err)
		}
	}
}
