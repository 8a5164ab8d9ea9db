package settings

import (
	"maps"
	"net/url"
	"slices"

	"murder/internal/config"
)

// Publish encodes the settings that map addresses to mailboxes, for the node's record.
func Publish(shared []config.Shared) string {
	values := url.Values{}
	for _, s := range shared {
		if s.Addressing {
			values.Set(s.Key, s.Value)
		}
	}
	return values.Encode()
}

// Contradicted reports whether another member maps addresses differently. A majority does not settle it: two new frontends
// from one faulty template would outvote the correct one, and bounce mail.
func (s *Service) Contradicted() bool {
	agreeing := []string{"", s.published} // most records are alike, and need no decoding
	for n := range s.host.State().Nodes {
		theirs := n.Addressing()
		if n.ID == s.host.ID || slices.Contains(agreeing, theirs) {
			continue
		}
		if contradict(decode(s.published), decode(theirs)) {
			return true
		}
		agreeing = append(agreeing, theirs)
	}
	return false
}

func contradict(a, b url.Values) bool {
	for key := range a {
		if b.Has(key) && a.Get(key) != b.Get(key) {
			return true
		}
	}
	return false
}

// addressing returns what all members have published.
func (s *Service) addressing() (list []value) {
	for n := range s.host.State().Nodes {
		values := decode(n.Addressing())
		if n.ID == s.host.ID { // the record may be from before a restart
			values = decode(s.published)
		}
		for _, key := range slices.Sorted(maps.Keys(values)) {
			list = append(list, value{Node: n.ID, Key: key, Text: values.Get(key)})
		}
	}
	return list
}

func decode(published string) url.Values {
	values, _ := url.ParseQuery(published) // a malformed pair is not compared
	return values
}
