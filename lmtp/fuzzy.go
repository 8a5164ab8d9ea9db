package lmtp

import (
	"strings"
	"unicode"
	"unicode/utf8"

	"murder/internal/mbox"
)

// fuzzyMatch returns the shared mailbox that resembles name most closely: the longest record fit for mail that
// equals name or one of its parents when case and space, "-", "_" are overlooked.
//
// It extends the spellings that exist in the map by one character at a time, so its cost does not depend on the number
// of other mailboxes. Cyrus: fuzzy_match in lmtpd. The search skips users, whose names the backends match.
func fuzzyMatch(v mbox.View, name mbox.Name, fit func(mbox.Name) bool) (best mbox.Entry, found bool) {
	domain, local := name.Split()
	root := name[:len(name)-len(local)]
	spellings := []mbox.Name{root}
	for rest := fuzzyForm(local); rest != "" && len(spellings) > 0; {
		r, size := utf8.DecodeRuneInString(rest)
		rest = rest[size:]
		whole := rest == "" || rest[0] == '.'
		var longer []mbox.Name
		matched := false
		for _, s := range spellings {
			for _, variant := range fuzzyVariants(r) {
				next := s + mbox.Name(variant)
				if whole && next == root+"user" || !mayBegin(v, next, domain) {
					continue
				}
				longer = append(longer, next)
				if !whole {
					continue
				}
				if e, ok := v.Get(next); ok && fit(next) && (!matched || mbox.OrderDB.Compare(next, best.Name) < 0) {
					best, found, matched = e, true, true
				}
			}
		}
		spellings = longer
	}
	return best, found
}

// mayBegin is false if no name in the domain begins with prefix.
func mayBegin(v mbox.View, prefix mbox.Name, domain string) (may bool) {
	v.Ascend(prefix, func(e mbox.Entry) bool {
		// Domains sort among the names without one, and their "." sorts as "^" does in those.
		may = strings.HasPrefix(string(e.Name), string(prefix)) ||
			domain == "" && strings.HasPrefix(string(e.Name), strings.ReplaceAll(string(prefix), "^", "."))
		return false
	})
	return may
}

// fuzzyVariants returns the characters whose fuzzy form is r.
func fuzzyVariants(r rune) []rune {
	if r == '_' {
		return []rune(" -_")
	}
	if upper := unicode.ToUpper(r); upper != r && unicode.ToLower(upper) == r {
		return []rune{upper, r}
	}
	return []rune{r}
}

func fuzzyForm(n mbox.Name) string {
	_, local := n.Split()
	return strings.Map(func(r rune) rune {
		if r == ' ' || r == '-' {
			return '_'
		}
		return unicode.ToLower(r)
	}, string(local))
}
