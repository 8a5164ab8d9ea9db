package socketmap

import (
	"testing"

	"murder/internal/recent"
)

func TestOnlyRefusalsAreRecorded(t *testing.T) {
	s, _ := fixture(t)
	s.cfg.Domains.Set([]string{"example.org"})

	for _, c := range []struct{ table, key, want string }{
		{"mailbox", "nobody@example.org", "no such mailbox"},
		{"mailbox-strict", "alice+None@example.org", "no such folder"},
		{"mailbox", "alice@example.org", ""},
		{"mailbox", "nobody@partner.example", ""},
		{"mailbox", "example.org", ""},
		{"transport", "alias@example.org", ""},
	} {
		s.cfg.Recent = new(recent.Log)
		s.ask(t.Context(), c.table, c.key)

		got := ""
		for _, d := range s.cfg.Recent.Search(9, func(d *recent.Delivery) bool { return d.To == c.key }) {
			got += d.Text
		}
		if got != c.want {
			t.Errorf("%s %s: recorded %q, want %q", c.table, c.key, got, c.want)
		}
	}
}
