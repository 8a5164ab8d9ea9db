package backendcheck

import (
	"fmt"
	"slices"
	"testing"

	"murder/internal/mbox"
)

func TestOneUserCannotFillTheSample(t *testing.T) {
	var all []mbox.Entry
	add := func(name string, at mbox.Location) {
		all = append(all, mbox.Entry{Name: mbox.Name(name), Location: at, State: mbox.Active})
	}
	for i := range 1000 {
		add(fmt.Sprint("user.ann.f", i), "be1!default")
	}
	add("user.bob", "be1!default")
	add("user.cat", "be1!second")
	add("user.cat.#sieve", "be1!second")
	add("user.dan", "be10!second")

	sample := NewSample(mbox.Namespace{}, "be1", slices.Values(all))
	if len(sample["default"]) != sampleSize || sample["default"][0] != "user.bob" || !slices.Equal(sample["second"], []mbox.Name{"user.cat"}) {
		t.Errorf("got %v", sample)
	}
}

func TestRenamedMailboxesAreNoPartition(t *testing.T) {
	all := []mbox.Entry{{Name: "user.ann", Location: "be1!", State: mbox.Active}, {Name: "user.bob", Location: "be1!default", State: mbox.Active}}
	if sample := NewSample(mbox.Namespace{}, "be1", slices.Values(all)); len(sample) != 1 || len(sample["default"]) != 1 {
		t.Errorf("got %v, want only the partition default", sample)
	}
	if sample := NewSample(mbox.Namespace{}, "be1", slices.Values(all[:1])); len(sample) != 1 {
		t.Errorf("got %v, want the server's only mailbox", sample)
	}
}

func TestProbeNamesMailboxesInEveryDomain(t *testing.T) {
	for _, c := range []struct {
		ns   mbox.Namespace
		name mbox.Name
		want string
	}{
		{mbox.Namespace{Alt: true}, "user.ann", "Other Users/ann"},
		{mbox.Namespace{Alt: true, Virtual: true}, "example.org!user.a^b", "Shared Folders/example/org!user/a.b"},
		{mbox.Namespace{Dot: true, Virtual: true}, "example.org!user.ann", "example.org!user.ann"},
	} {
		if got := probeName(c.ns, c.name); got != c.want {
			t.Errorf("%s: got %q, want %q", c.name, got, c.want)
		}
	}
}
