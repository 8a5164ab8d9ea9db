package mailsave

import (
	"cmp"
	"iter"
	"maps"
	"slices"

	"murder/internal/mailrepo"
	"murder/internal/mbox"
)

// ledger finds the entries of a run. An ID has at most one.
type ledger struct {
	entries map[mbox.Name]mailrepo.Entry
	names   map[string]mbox.Name // by ID
}

func newLedger(entries []mailrepo.Entry) ledger {
	l := ledger{map[mbox.Name]mailrepo.Entry{}, map[string]mbox.Name{}}
	for _, e := range entries {
		l.add(e)
	}
	return l
}

func (l ledger) add(e mailrepo.Entry) {
	if former, renamed := l.byID(e.ID); renamed {
		delete(l.entries, former.Name)
	}
	l.entries[e.Name], l.names[e.ID] = e, e.Name
}

func (l ledger) byID(id string) (mailrepo.Entry, bool) {
	if e := l.entries[l.names[id]]; id != "" && e.ID == id {
		return e, true
	}
	return mailrepo.Entry{}, false
}

// merge returns the entries of a run: the new ones, and for every other account its previous one.
func merge(accounts iter.Seq2[mbox.Name, mbox.Server], previous, saved ledger, failures map[mbox.Name]string) []mailrepo.Entry {
	result, unsaved := ledger{maps.Clone(saved.entries), maps.Clone(saved.names)}, false
	for root, at := range accounts {
		if _, done := result.entries[root]; done {
			continue
		}
		e := previous.entries[root]
		if _, listed := result.byID(e.ID); listed { // it has been renamed, and the name reused
			e = mailrepo.Entry{}
		}
		e.Name, e.Backend, e.Failure = root, at, cmp.Or(failures[root], e.Failure)
		result.add(e)
		unsaved = unsaved || e.Index == "" && e.Failure != ""
	}

	// An account that cannot be read may be one of those whose names have gone.
	for _, e := range previous.entries {
		_, listed := result.byID(e.ID)
		if _, taken := result.entries[e.Name]; unsaved && !taken && !listed && e.Index != "" {
			result.add(e)
		}
	}
	return slices.SortedFunc(maps.Values(result.entries), func(a, b mailrepo.Entry) int { return cmp.Compare(a.Name, b.Name) })
}
