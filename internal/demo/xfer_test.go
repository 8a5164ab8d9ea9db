package demo

import (
	"fmt"
	"log/slog"
	"slices"
	"testing"

	"github.com/emersion/go-imap/v2"
	"github.com/emersion/go-imap/v2/imapclient"

	"murder/internal/mbox"
)

// XFER brings an outdated copy up to date, keeps UIDs and flags, and tells the map in Cyrus's order.
func TestXfer(t *testing.T) {
	var l ledger
	peers, backends := map[mbox.Server]string{}, map[mbox.Server]*Backend{}
	for _, name := range []mbox.Server{"b1", "b2"} {
		b := New(Config{Name: name, Namespace: mbox.Namespace{Alt: true}, Registrar: &l, Admins: map[string]string{"murder": "pw"},
			Peers: peers, Proxy: "murder", Logger: slog.New(slog.DiscardHandler)})
		peers[name], backends[name] = serve(t, b.ServeIMAP), b
		t.Cleanup(func() { b.Close() })
	}
	check(t, dial(t, peers["b1"], "murder").Create("user/u1", nil).Wait())
	u1 := dial(t, peers["b1"], "u1")
	add := func(subject string) {
		text := "Subject: " + subject + "\r\n\r\nx SYNCGET USER u1\r\n"
		cmd := u1.Append("INBOX", int64(len(text)), nil)
		fmt.Fprint(cmd, text)
		check(t, cmd.Close())
		_, err := cmd.Wait()
		check(t, err)
	}
	add("one")
	add("two")
	check(t, u1.Create("Old name", nil).Wait())
	check(t, u1.Subscribe("Old name").Wait())

	target, err := backends["b1"].dial("b2")
	check(t, err)
	defer target.conn.Close()
	check(t, backends["b1"].replicate(target, backends["b1"].tree("user.u1"), "u1"))

	add("three")
	check(t, u1.Rename("Old name", "New", nil).Wait())
	check(t, u1.Unsubscribe("Old name").Wait())
	check(t, u1.Subscribe("New").Wait())
	before, err := u1.Select("INBOX", nil).Wait()
	check(t, err)
	for uid, flag := range map[imap.UID]imap.Flag{1: imap.FlagDeleted, 2: "$Work"} {
		check(t, u1.Store(imap.UIDSetNum(uid), &imap.StoreFlags{Op: imap.StoreFlagsAdd, Flags: []imap.Flag{flag}}, nil).Close())
	}
	check(t, u1.Expunge().Close())

	source, err := backends["b2"].dial("b1")
	check(t, err)
	defer source.conn.Close()
	if _, err := source.run("XFER", str("user/u1"), str("b9")); err == nil {
		t.Error("XFER to an unknown server succeeded")
	}
	l.said = nil
	_, err = source.run("XFER", str("user/u1"), str("b2"))
	check(t, err)

	want := []string{"deactivate user.u1 b1!default", "deactivate user.u1.New b1!default", "activate user.u1.New b2!default", "activate user.u1 b2!default"}
	if !slices.Equal(l.said, want) {
		t.Errorf("the map received %q, want %q", l.said, want)
	}
	if left, there := backends["b1"].sorted(), backends["b2"].sorted(); len(left) > 0 || !slices.Equal(there, []mbox.Name{"user.u1", "user.u1.New"}) {
		t.Errorf("the source has %q and the target %q", left, there)
	}
	if got := backends["b2"].subscriptions("u1"); !slices.Equal(got, []mbox.Name{"user.u1.New"}) {
		t.Errorf("subscriptions: %q", got)
	}
	if _, err := u1.Fetch(imap.SeqSetNum(1), &imap.FetchOptions{UID: true}).Collect(); err == nil {
		t.Error("the source still serves the mailbox")
	}
	checkInbox(t, dial(t, peers["b2"], "u1"), before.UIDValidity, "2 two [$Work]", "3 three []")
}

func checkInbox(t *testing.T, c *imapclient.Client, validity uint32, want ...string) {
	t.Helper()
	selected, err := c.Select("INBOX", nil).Wait()
	check(t, err)
	messages, err := c.Fetch(imap.SeqSet{{Start: 1}}, &imap.FetchOptions{UID: true, Flags: true, Envelope: true}).Collect()
	check(t, err)
	var got []string
	for _, m := range messages {
		got = append(got, fmt.Sprint(m.UID, " ", m.Envelope.Subject, " ", m.Flags))
	}
	if selected.UIDValidity != validity || !slices.Equal(got, want) {
		t.Errorf("INBOX has UIDVALIDITY %d and %q, want %d and %q", selected.UIDValidity, got, validity, want)
	}
	found, err := c.UIDSearch(&imap.SearchCriteria{NotFlag: []imap.Flag{"$work"}, Header: []imap.SearchCriteriaHeaderField{{Key: "subject", Value: "T"}}}, nil).Wait()
	check(t, err)
	if !slices.Equal(found.AllUIDs(), []imap.UID{3}) {
		t.Errorf("SEARCH found %v, want UID 3", found.AllUIDs())
	}
}
