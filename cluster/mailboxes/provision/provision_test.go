package provision

import (
	"errors"
	"fmt"
	"math/rand/v2"
	"strings"
	"testing"

	"murder/fsm"
	"murder/internal/mbox"
	"murder/internal/placement"
)

// directoryOf takes records as "NAME SERVER".
func directoryOf(t *testing.T, records ...string) directory {
	var writes []fsm.Envelope
	for _, record := range records {
		name, server, _ := strings.Cut(record, " ")
		writes = append(writes, fsm.Envelope{Command: fsm.MailboxWrite{Write: mbox.Write{Kind: mbox.Activate, Name: mbox.Name(name),
			Location: mbox.At(mbox.Server(server), "p"), ACL: "jane\tlr\t", By: mbox.Session{ID: "s"}}}})
	}
	m := fsm.New()
	if _, err := m.Apply(1, fsm.AppendBatch(nil, 0, writes)); err != nil {
		t.Fatal(err)
	}
	return directory{m.View(), mbox.Namespace{Virtual: true, DefaultDomain: "example.org"}}
}

func TestParseLimit(t *testing.T) {
	for text, want := range map[string]int64{"2G": 2 << 20, " 500 mb": 500 << 10, "1,5\u00a0GiB": 3 << 19, "None": -1, "2147483647K": maxLimit,
		"": 0, "500": 0, "0G": 0, "-1G": 0, "2T": 0, "1,000M": 0, "1e3M": 0} {
		if got, err := ParseLimit(text); got != want || (err != nil) != (want == 0) {
			t.Errorf("%q: got %d, %v; want %d", text, got, err, want)
		}
	}
}

func TestNewName(t *testing.T) {
	d := directoryOf(t, "sales be1")
	for typed, want := range map[string]mbox.Name{
		"Jane.Doe@Example.ORG": "user.jane^doe", "o'neil@Other.test": "other.test!user.o'neil", "User.Jane.Sent": "user.jane.Sent",
		"user/jane/Entwu\u0308rfe": "user.jane.Entw&APw-rfe", "R&D/v1.0@other.test": "other.test!R&-D.v1^0",

		"": "", "Jane Doe": "", "jane+x": "", "jörg": "", "anyone": "", "jane@": "", "@other.test": "", "a@b@c": "", "a@b c": "", "jane!doe": "",
		"user/": "", "a//b": "", "a/*": "", "a/b\r\nc": "", "DELETED/x": "", "inbox/x": "", "murder-probe-1": "", "user/jane/#calendars": "",
		"a/" + strings.Repeat("b", 500): "",
	} {
		if got, err := d.newName(typed, false); got != want || (err != nil) != (want == "") {
			t.Errorf("%.40q: got %q, %v; want %q", typed, got, err, want)
		}
	}
}

// A plan's internal names are sent back as typed ones.
func TestPlannedNamesKeepTheirMeaning(t *testing.T) {
	d, r := directoryOf(t, "sales be1"), rand.New(rand.NewPCG(1, 2))
	parts := []string{"user", "User", "a", "B", ".", "/", "@", "!", "^", "&", "-", "ü", " ", "example.org", "\xff"}
	for range 20_000 {
		var typed string
		for range r.IntN(7) {
			typed += parts[r.IntN(len(parts))]
		}
		d.ns.Virtual = r.IntN(2) == 0
		name, err := d.newName(typed, r.IntN(2) == 0)
		if err != nil {
			continue
		}
		if again, err := d.newName(string(name), isShared(name)); again != name || name.Validate() != nil {
			t.Fatalf("%q became %q, and then %q, %v", typed, name, again, err)
		}
	}
}

func TestPlacement(t *testing.T) {
	d := directoryOf(t, "user.old be1", "sales be1", "DELETED.user.gone.00001000 be3", "user.half.Sent be3")
	known := []mbox.Server{"be1", "be2", "be3", "down"}
	for _, c := range []struct {
		names    string
		settings placement.Snapshot
		want     string
	}{
		{"a b c", placement.Snapshot{Drained: []mbox.Server{"be3"}}, "be2 be2 be1"},
		{"homed user/old/New sales/east", placement.Snapshot{}, "be3 be1 be1"},
		{"homed", placement.Snapshot{Drained: []mbox.Server{"be3"}}, "be2"},
		{"x/a x/b x/c x/d", placement.Snapshot{}, "be2 be2 be2 be2 be2"},
		{"a", placement.Snapshot{Policy: placement.FreeSpace}, "be3"},
		{"a@other.test b", placement.Snapshot{Rules: []placement.Rule{{Domain: "other.test", Servers: known[:1]}}}, "be1 be2"},
		{"a", placement.Snapshot{Servers: []mbox.Server{"elsewhere", "down"}}, "elsewhere is not registered; down cannot be reached"},
		{"a", placement.Snapshot{Policy: placement.Explicit}, "choose one with --backend"},
		{names: "gone", want: "--reuse-name"},
		{names: "half", want: "left from an earlier user"},
		{names: "sales.east", want: "user/sales.east for the user sales.east, or sales/east for the shared mailbox"},
		{names: "user.k@other.test", want: "or user/user.k@other.test for the user"},
		{names: "user.old.doe@example.org", want: "user/old/doe for the folder of old"},
		{names: "k@other.test.", want: "misplaced dot"},
		{names: "user/nobody/Sent", want: "no such user"},
		{names: "cyrus", want: "must not have an inbox"},
	} {
		var list CreateList
		for name := range strings.FieldsSeq(c.names) {
			list.Mailboxes = append(list.Mailboxes, CreateRequest{Name: name})
		}
		p := placer{directory: d, config: c.settings.Config(), known: known, turn: func() uint64 { return 0 },
			visited: map[mbox.Server]visit{"down": {err: errors.New("down")}, "be1": {}, "be2": {}, "be3": {space: placement.Space{Free: 1, Total: 2}}},
			added:   map[mbox.Server]int{}}

		plan, err := d.checkList(list, known, "cyrus")
		if err == nil {
			err = p.placeAll(plan.Mailboxes, map[mbox.UserID]Account{"homed": {Home: "BE3"}})
		}

		var servers []string
		for _, m := range plan.Mailboxes {
			servers = append(servers, m.Backend)
		}
		if err == nil && strings.Join(servers, " ") != c.want || err != nil && !strings.Contains(err.Error(), c.want) {
			t.Errorf("%s: got %v, %v; want %s", c.names, servers, err, c.want)
		}
	}
}

func TestRefusedRenames(t *testing.T) {
	d := directoryOf(t, "user.jane be1", "user.jane.A be1", "user.bob be1", "sales be1", "sales.east be1", "team.east be1", "far be2")
	for rename, want := range map[[2]mbox.Name]string{
		{"user.jane", "user.bob.Jane"}: "a user stays a user",
		{"user.jane.A", "user.bob.A"}:  "stays with its owner",
		{"user.jane.A", "sales.A"}:     "stays with its owner",
		{"sales", "sales.old"}:         "inside the other",
		{"sales", "team"}:              "team.east already exists",
		{"sales", "far.sales"}:         "must be on be2",
	} {
		root, _ := d.Get(rename[0])
		if err := d.checkRename(root, rename[1]); !strings.Contains(fmt.Sprint(err), want) {
			t.Errorf("%s: got %v, want %q", rename, err, want)
		}
	}
}

func TestNoUserIsRenamedWhileManyMailboxesAreMissing(t *testing.T) {
	batch := []fsm.Envelope{{Command: fsm.SetClusterVersion{Version: fsm.Version5}}}
	for i := range 30 {
		name := mbox.Name(fmt.Sprint("user.lost", i))
		batch = append(batch,
			fsm.Envelope{Command: fsm.CommandFor(mbox.Write{Kind: mbox.Activate, Name: name, Location: "be1!p"}, 0)},
			fsm.Envelope{Command: fsm.CommandFor(mbox.Write{Kind: mbox.MarkMissing, Name: name, IfIndex: 1}, 0)})
	}
	m := fsm.New()
	if _, err := m.Apply(1, fsm.AppendBatch(nil, 0, batch)); err != nil {
		t.Fatal(err)
	}

	err := directory{View: m.View()}.checkRename(mbox.Entry{Name: "user.jane", Location: "be1!p"}, "user.joan")
	if !strings.Contains(fmt.Sprint(err), "takes no new user names") {
		t.Errorf("got %v", err)
	}
}

func TestGrantsAreThoseOnOthersMailboxes(t *testing.T) {
	d := directoryOf(t, "user.jane be1", "user.jane.A be1", "DELETED.user.jane.B.00001000 be1", "sales be2", "DELETED.old.00001000 be1")
	if got := some(describeGrants(d.grantsOf("jane")["jane"])); got != "DELETED.old.00001000 (lr), sales (lr)" {
		t.Error(got)
	}
}
