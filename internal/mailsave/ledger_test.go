package mailsave

import (
	"fmt"
	"strings"
	"testing"

	"murder/internal/mailrepo"
	"murder/internal/mbox"
)

// entries parses NAME=ID, whose index is named after the run.
func entries(run, text string) ledger {
	var list []mailrepo.Entry
	for pair := range strings.FieldsSeq(text) {
		name, id, _ := strings.Cut(pair, "=")
		list = append(list, mailrepo.Entry{Name: mbox.Name(name), ID: id, Index: run})
	}
	return newLedger(list)
}

func TestMerge(t *testing.T) {
	for _, c := range []struct{ name, mapped, previous, saved, failed, want string }{
		{"deleted", "ann", "ann=1 bob=2", "ann=1", "", "ann=1/new"},
		{"not selected", "ann bob cat", "ann=1 bob=2", "ann=1", "", "ann=1/new bob=2/old cat=/"},
		{"unreadable", "ann bob", "ann=1 bob=2", "ann=1", "bob", "ann=1/new bob=2/old!"},
		{"renamed", "amy", "ann=1", "amy=1", "", "amy=1/new"},
		{"renamed during the run", "amy", "ann=1", "ann=1 amy=1", "", "amy=1/new"},
		{"renamed and unreadable", "amy", "ann=1", "", "amy", "amy=/! ann=1/old"},
		{"name reused and unreadable", "amy ann", "ann=1", "amy=1", "ann", "amy=1/new ann=/!"},
		{"names exchanged", "ann bob", "ann=1 bob=2", "ann=2 bob=1", "", "ann=2/new bob=1/new"},
	} {
		mapped := func(yield func(mbox.Name, mbox.Server) bool) {
			for name := range strings.FieldsSeq(c.mapped) {
				if !yield(mbox.Name(name), "be1") {
					return
				}
			}
		}

		var got []string
		for _, e := range merge(mapped, entries("old", c.previous), entries("new", c.saved), map[mbox.Name]string{mbox.Name(c.failed): "!"}) {
			got = append(got, fmt.Sprintf("%s=%s/%s%s", e.Name, e.ID, e.Index, e.Failure))
		}
		if strings.Join(got, " ") != c.want {
			t.Errorf("%s: got %q, want %s", c.name, got, c.want)
		}
	}
}
