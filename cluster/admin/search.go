package admin

import (
	"context"
	"net/http"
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

// Search finds users and shared folders in the node's map.
func (c *Client) Search(ctx context.Context, q SearchQuery) (SearchResult, error) {
	v := url.Values{"q": {q.Text}, "server": {q.Server}, "state": {q.State}, "offset": {strconv.Itoa(q.Offset)}}
	return Call[SearchResult](ctx, c, http.MethodGet, "/v1/search?"+v.Encode(), nil)
}
