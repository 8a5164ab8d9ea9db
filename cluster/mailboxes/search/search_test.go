package search

import (
	"fmt"
	"slices"
	"testing"
	"time"

	"murder/cluster/admin"
	"murder/fsm"
	"murder/internal/mbox"
)

type rig struct {
	*searcher
	t       *testing.T
	machine *fsm.Machine
}

func newRig(t *testing.T) *rig {
	m := fsm.New()
	return &rig{t: t, machine: m, searcher: &searcher{Config: Config{
		State: m.View, Namespace: func() mbox.Namespace { return mbox.Namespace{Virtual: true} },
		Recipient: func(address string) (mbox.Name, bool) {
			return "user.anna^adler", address == "anna.adler+x@example.org"
		},
	}}}
}

func (r *rig) write(kind mbox.Kind, server mbox.Server, names ...mbox.Name) {
	r.t.Helper()
	for _, name := range names {
		w := mbox.Write{Kind: kind, Name: name, Location: mbox.At(server, "p"), By: mbox.Session{ID: "s", Identity: "cyrus", Servers: []mbox.Server{server}}}
		if _, err := r.machine.Apply(r.State().Index()+1, fsm.AppendBatch(nil, 0, []fsm.Envelope{{Command: fsm.MailboxWrite{Write: w}}})); err != nil {
			r.t.Fatal(err)
		}
	}
}

// freeze builds the index, and keeps it whatever changes.
func (r *rig) freeze() {
	r.indexer.current = build(r.State(), r.Namespace())
	r.indexer.current.took = time.Hour
}

func (r *rig) names(q admin.SearchQuery) (names []string) {
	for _, hit := range r.search(r.t.Context(), q).Hits {
		names = append(names, hit.Mailbox.Name)
	}
	return names
}

func TestSearch(t *testing.T) {
	t.Parallel()
	r := newRig(t)
	r.write(mbox.Activate, "b1", "user.anna^adler", "user.anna^adler.Adler", "user.anna^adler2", "user.adler", "user.adler.Sent", "user.adler x",
		"user.orphan.folder", "projects.Adler", "B&APw-ro", "DELETED.user.adler.5F00", "other.org!user.adler", "other.org!user.adler.Sent")
	r.write(mbox.Activate, "b2", "user.ben^adler")
	r.write(mbox.Reserve, "b2", "user.ben^adler.New")
	r.freeze()
	for _, c := range []struct {
		q    admin.SearchQuery
		want []string
	}{
		{admin.SearchQuery{Text: "ADLER"}, []string{"user.adler", "user.adler x", "other.org!user.adler", "user.anna^adler", "user.anna^adler2", "user.ben^adler", "projects.Adler"}},
		{admin.SearchQuery{Text: "adler", Server: "b2"}, []string{"user.ben^adler"}},
		{admin.SearchQuery{Text: "user/ben.adler"}, []string{"user.ben^adler"}},
		{admin.SearchQuery{Text: "user.ben^adler"}, []string{"user.ben^adler"}},
		{admin.SearchQuery{Text: "user.ben"}, []string{"user.ben^adler"}},
		{admin.SearchQuery{Text: "user/adler/Sent"}, []string{"user.adler.Sent"}},
		{admin.SearchQuery{Text: "anna.adler+x@example.org"}, []string{"user.anna^adler"}},
		{admin.SearchQuery{Text: "@other"}, []string{"other.org!user.adler"}},
		{admin.SearchQuery{Text: "bü"}, []string{"B&APw-ro"}},
		{admin.SearchQuery{Text: "ben", State: "reserved"}, []string{"user.ben^adler.New"}},
		{admin.SearchQuery{Text: "r\x00"}, nil},
		{admin.SearchQuery{Text: "nobody"}, nil},
	} {
		if got := r.names(c.q); !slices.Equal(got, c.want) {
			t.Errorf("%+v: got %q, want %q", c.q, got, c.want)
		}
	}
}

func TestStaleIndex(t *testing.T) {
	t.Parallel()
	r := newRig(t)
	r.write(mbox.Activate, "b1", "user.old-smith")
	r.freeze()
	r.write(mbox.Delete, "b1", "user.old-smith")
	r.write(mbox.Activate, "b1", "user.smithy")
	if got := r.names(admin.SearchQuery{Text: "smith"}); !slices.Equal(got, []string{"user.smithy"}) {
		t.Errorf("got %q, want the new user and not the deleted one", got)
	}
}

func TestPagesCoverEveryHitOnce(t *testing.T) {
	t.Parallel()
	r := newRig(t)
	for i := range 60 {
		r.write(mbox.Activate, "b1", mbox.Name(fmt.Sprintf("user.kim%d", i)), mbox.Name(fmt.Sprintf("user.%dkim", i)))
	}
	r.freeze()
	var all []string
	for q := (admin.SearchQuery{Text: "kim"}); ; q.Offset += admin.SearchPage {
		if all = append(all, r.names(q)...); !r.search(t.Context(), q).More {
			break
		}
	}
	if slices.Sort(all); len(all) != 120 || len(slices.Compact(all)) != 120 {
		t.Errorf("got %d hits: %q", len(all), all)
	}
}
