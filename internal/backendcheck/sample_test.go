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
