package mailrepo

import (
	"fmt"
	"os"
	"path/filepath"
	"testing"
	"time"

	"murder/internal/objstore"
)

// TestFixture in test/mailsave has written testdata/format1 from Cyrus 3.6. Never regenerate it.
func TestFormat1Opens(t *testing.T) {
	dir := t.TempDir()
	must(t, os.CopyFS(dir, os.DirFS("testdata/format1")))
	key, err := ReadKey(filepath.Join(dir, "key"))
	must(t, err)
	r, err := Open(t.Context(), objstore.Dir(dir), key, t.TempDir())
	must(t, err)

	must(t, r.Sweep(t.Context(), Policy{KeepDays: 1}, time.Date(2040, 1, 1, 0, 0, 0, 0, time.UTC)))
	entries, err := r.History(t.Context(), func(Entry) bool { return true })
	must(t, err)
	if faults, err := r.Verify(t.Context(), entries, nil); len(entries) != 2 || len(faults) > 0 || err != nil {
		t.Fatalf("%+v has the faults %+v: %v", entries, faults, err)
	}

	e := entries[0]
	x, err := r.OpenIndex(t.Context(), e)
	must(t, err)
	defer x.Close()
	state, err := x.State(x.Folders[0])
	must(t, err)

	var inbox []Message
	must(t, x.Messages(x.Folders[0], func(m Message) error {
		inbox = append(inbox, m)
		return nil
	}))

	for _, c := range []struct{ got, want string }{
		{fmt.Sprintf("%s %s %d %d %d", e.Name, e.Backend, e.Messages, e.Bytes, e.Saved.Unix()), "user.u1 be1 35 436709 1799411451"},
		{fmt.Sprintf("%s %s", e.Identity, state.Identity()), "qz062srx7s4tamo5i6o6utkd/1799411449 qz062srx7s4tamo5i6o6utkd/1799411449"},
		{fmt.Sprintf("%d %s %d %q", len(x.Folders), x.Folders[1].Name, state.CRC, state.ACL), `20 user.u1.#sieve 1584254434 "u1\tlrswipkxtecdan\t"`},
		{fmt.Sprint(len(inbox), inbox[3].Flags, inbox[3].Date.Unix(), inbox[5].Size, inbox[5].Stored), `6 [\Flagged $Label1] 1735984800 307123 true`},
		{fmt.Sprint(x.Quotas, x.Subscriptions), "[{user.u1  LIMIT 5000000 STORAGE 5000000}] [user.u1 user.u1.shared user.u1.with space]"},
		{fmt.Sprintf("%s %v", x.Annotations, x.Seen), "[{/comment a note}] [{u2 {zdxme176tcnv3cjsog49mzsz 2:5 1799411450 12 1799411448}}]"},
	} {
		if c.got != c.want {
			t.Errorf("got  %s\nwant %s", c.got, c.want)
		}
	}
}
