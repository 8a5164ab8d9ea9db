package admin

import (
	"net/url"
	"strconv"
)

// SearchPage is the number of hits in one SearchResult.
const SearchPage = 50

// SearchQuery finds users and shared folders.
type SearchQuery struct {
	Text   string // a part of a name, a mailbox name or a mail address; empty for all
	Server string
	State  string // reserved, conflict or missing; with a state, users' folders are found too
	Offset int
}

// SearchResult is one page of hits: exact matches, then names that begin with the text, then names that contain it.
type SearchResult struct {
	Hits []SearchHit `json:"hits"`
	More bool        `json:"more,omitempty"`
	// Partial means that hits may be absent: the index of names is still being built, or the filters match too little.
	Partial bool `json:"partial,omitempty"`
}

// SearchHit is a mailbox that was found.
type SearchHit struct {
	Mailbox  Mailbox `json:"mailbox"`
	User     string  `json:"user,omitempty"`    // if it is a user's INBOX
	Folders  int     `json:"folders,omitempty"` // of that user, counted up to 1000
	Conflict bool    `json:"conflict,omitempty"`
}

// Values returns the parameters of Search.
func (q SearchQuery) Values() url.Values {
	return url.Values{"q": {q.Text}, "server": {q.Server}, "state": {q.State}, "offset": {strconv.Itoa(q.Offset)}}
}

// Search is served by package search.
var Search = Endpoint[None, SearchResult]{Method: "GET", Path: "/v1/search", Access: AccessRead,
	Summary: "Find users and shared folders by a part of their name or by a mail address, 50 at a time.",
	Query: []Param{
		{Name: "q", Summary: "the text to find, in any case"},
		{Name: "server", Summary: "only at this backend"},
		{Name: "state", Summary: "`reserved`, `conflict` or `missing`: all mailboxes in that state, including users' folders"},
		{Name: "offset", Summary: "hits to skip, at most 10000"},
	}}
