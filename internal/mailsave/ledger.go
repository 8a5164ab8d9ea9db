package mailsave

import (
	"cmp"
	"iter"
	"slices"

	"murder/internal/mailrepo"
	"murder/internal/mbox"
)

// ledger finds the entries of a run. An ID has at most one.
type ledger struct {
	entries []mailrepo.Entry
	names   map[mbox.Name]int
	ids     map[string]int
}

func newLedger(entries []mailrepo.Entry) ledger {
	l := ledger{names: map[mbox.Name]int{}, ids: map[string]int{}}
	for _, e := range entries {
		l.add(e)
	}
	return l
}

func (l *ledger) add(e mailrepo.Entry) {
	i, renamed := l.ids[e.ID]
	if renamed {
		l.entries[i] = e
	} else {
		i, l.entries = len(l.entries), append(l.entries, e)
	}

	l.names[e.Name] = i
	if e.ID != "" {
		l.ids[e.ID] = i
	}
}

func (l ledger) byName(name mbox.Name) (mailrepo.Entry, bool) {
	if i, found := l.names[name]; found && l.entries[i].Name == name {
		return l.entries[i], true
	}
	return mailrepo.Entry{}, false
}

func (l ledger) byID(id string) (mailrepo.Entry, bool) {
	if i, found := l.ids[id]; found {
		return l.entries[i], true
	}
	return mailrepo.Entry{}, false
}

// merge returns the entries of a run: the new ones, and for every other account its previous one.
func merge(accounts iter.Seq2[mbox.Name, mbox.Server], previous, saved ledger, failures map[mbox.Name]string) []mailrepo.Entry {
	result := newLedger(saved.entries)
	isListed := func(e mailrepo.Entry) bool {
		_, found := result.byID(e.ID)
		return found
	}

	unsaved := false
	for root, at := range accounts {
		if _, done := result.byName(root); done {
			continue
		}
		e, _ := previous.byName(root)
		if isListed(e) { // it has been renamed, and the name reused
			e = mailrepo.Entry{}
		}
		e.Name, e.Backend, e.Failure = root, at, cmp.Or(failures[root], e.Failure)
		result.add(e)
		unsaved = unsaved || e.Index == "" && e.Failure != ""
	}

	// An account that cannot be read may be one of those whose names have gone.
	for _, e := range previous.entries {
		if _, taken := result.byName(e.Name); unsaved && !taken && e.Index != "" && !isListed(e) {
			result.add(e)
		}
	}

	slices.SortFunc(result.entries, func(a, b mailrepo.Entry) int { return cmp.Compare(a.Name, b.Name) })
	return result.entries
}
