package backendcheck

import (
	"slices"
	"testing"

	"murder/internal/mbox"
)

func TestCompareNamespace(t *testing.T) {
	shown := func(other, shared, separator string) backendSpaces {
		return backendSpaces{space{true, other, separator}, space{true, shared, separator}}
	}
	alt := mbox.Namespace{Alt: true}
	for name, c := range map[string]struct {
		ours   mbox.Namespace
		theirs backendSpaces
		want   []string
	}{
		"Debian's":            {mbox.Namespace{Dot: true}, shown("user", "", "."), nil},
		"Cyrus's defaults":    {alt, shown("Other Users", "Shared Folders", "/"), nil},
		"both differ":         {alt, shown("user", "", "."), []string{"unixhierarchysep: yes", "altnamespace: yes"}},
		"prefixes":            {alt, shown("user", "Public", "/"), []string{"userprefix: Other Users", "sharedprefix: Shared Folders"}},
		"no shared namespace": {alt, backendSpaces{other: space{true, "Other Users", "/"}}, nil},
		"no user namespace":   {alt, backendSpaces{shared: space{true, "", "/"}}, []string{"altnamespace: yes"}},
	} {
		var got []string
		if r := compareNamespace(c.ours, c.theirs); r.Status == Problem {
			got = r.Fixes[0].Lines
		}
		if !slices.Equal(got, c.want) {
			t.Errorf("%s: got %q, want %q", name, got, c.want)
		}
	}
}
