// Package search finds users and shared folders by a part of their name.
//
// Prefixes are looked up in the map, so those results are current. Other parts of a name are looked up in an index
// that exists only while someone searches; each hit there is checked against the map.
package search

import (
	"cmp"
	"context"
	"iter"
	"net/http"
	"slices"
	"strconv"
	"strings"

	"murder/cluster/admin"
	"murder/fsm"
	"murder/internal/mbox"
)

const (
	maxOffset  = 10_000
	maxFolders = 1000
	// maxScan bounds the candidates of one search, if few of them pass its filters.
	maxScan = 200_000
)

// Config is what a search needs of its node.
type Config struct {
	State     func() *fsm.View
	Namespace func() mbox.Namespace
	// Recipient returns the mailbox that receives the mail for an address.
	Recipient func(address string) (mbox.Name, bool)
}

type searcher struct {
	Config
	indexer indexer
}

// Routes is the search's part of the admin API.
func Routes(cfg Config) []admin.Route {
	s := &searcher{Config: cfg}
	return []admin.Route{
		admin.Search.HandleRequest(func(ctx context.Context, r *http.Request, _ admin.None) (admin.SearchResult, error) {
			v := r.URL.Query()
			offset, err := strconv.Atoi(cmp.Or(v.Get("offset"), "0"))
			q := admin.SearchQuery{Text: strings.TrimSpace(v.Get("q")), Server: v.Get("server"), State: v.Get("state"), Offset: offset}
			problem := ""
			switch {
			case err != nil || offset < 0 || offset > maxOffset:
				problem = "offset must be a number from 0 to 10000: narrow the search instead"
			case !slices.Contains([]string{"", "reserved", "conflict", "missing"}, q.State):
				problem = "state must be reserved, conflict or missing"
			case len(q.Text) > mbox.MaxNameLen:
				problem = "the search text is longer than any mailbox name"
			default:
				return s.search(ctx, q), nil
			}
			return admin.SearchResult{}, &admin.Error{Code: http.StatusBadRequest, Message: problem}
		}),
	}
}

func (s *searcher) search(ctx context.Context, q admin.SearchQuery) admin.SearchResult {
	v, ns := s.State(), s.Namespace()
	result := admin.SearchResult{Hits: []admin.SearchHit{}}
	candidates := s.candidates(ctx, v, ns, q.Text, &result.Partial)
	if q.State != "" {
		candidates = inState(v, ns, q.State, q.Text)
	}
	seen, scanned := make(map[mbox.Name]bool), 0
	for name := range candidates {
		if scanned++; scanned > maxScan {
			result.Partial = true
			break
		}
		e, ok := v.Get(name)
		if !ok || seen[name] || q.Server != "" && string(e.Location.Server()) != q.Server {
			continue
		}
		if seen[name] = true; len(seen) <= q.Offset {
			continue
		}
		if result.More = len(result.Hits) == admin.SearchPage; result.More {
			break
		}
		result.Hits = append(result.Hits, describe(v, ns, e))
	}
	return result
}

func describe(v *fsm.View, ns mbox.Namespace, e mbox.Entry) admin.SearchHit {
	hit := admin.SearchHit{Mailbox: admin.MailboxOf(e), Conflict: len(v.Conflict(e.Name)) > 0}
	if e.Name.IsInbox() {
		user, _ := ns.Owner(e.Name)
		hit.User = string(user)
		mbox.Subtree(v, e.Name, func(mbox.Entry) bool {
			hit.Folders++
			return hit.Folders < maxFolders
		})
	}
	return hit
}

// candidates yields names that may match, the best first. They may repeat, and need not exist.
func (s *searcher) candidates(ctx context.Context, v *fsm.View, ns mbox.Namespace, text string, partial *bool) iter.Seq[mbox.Name] {
	return func(yield func(mbox.Name) bool) {
		if name, ok := s.Recipient(text); ok && strings.Contains(text, "@") {
			if _, exists := v.Get(name); exists {
				yield(name)
				return
			}
		}
		// The text as an internal name, and as a client writes it.
		encoded, _ := mbox.EncodeUTF7(text)
		internal := mbox.Name(strings.NewReplacer(".", "^", "/", ".").Replace(encoded))
		part := needle(text)
		on := yield(mbox.Name(text)) && yield(internal)
		if !on {
			return
		}
		mbox.Walk{Prefix: "user." + mbox.Name(strings.ReplaceAll(part, ".", "^")), Depth: 1}.Over(v, func(e mbox.Entry) bool {
			on = !e.Name.IsInbox() || yield(e.Name)
			return on
		})
		if !on {
			return
		}
		index := s.indexer.get(ctx, v, ns)
		if *partial = index == nil; index != nil && !index.users.find(part, yield) {
			return
		}
		if internal != "" && !strings.HasPrefix("user.", string(internal)) && !strings.HasPrefix(string(internal), "user.") {
			mbox.Walk{Prefix: internal, Depth: -1}.Over(v, func(e mbox.Entry) bool {
				if !isShared(ns, e.Name) {
					return false // the text is the beginning of a domain, or of the tree of deleted mailboxes
				}
				on = yield(e.Name)
				return on
			})
		}
		if on && index != nil {
			index.shared.find(part, yield)
		}
	}
}

func isShared(ns mbox.Namespace, name mbox.Name) bool {
	_, personal := name.User()
	return !personal && !ns.IsDeleted(name)
}

// inState yields the names in an unusual state that contain the text.
func inState(v *fsm.View, ns mbox.Namespace, state, text string) iter.Seq[mbox.Name] {
	part := needle(text)
	return func(yield func(mbox.Name) bool) {
		try := func(name mbox.Name) bool { return !strings.Contains(key(ns, name), part) || yield(name) }
		switch state {
		case "reserved":
			v.Holds(func(h fsm.Hold) bool { return try(h.Name) })
		case "conflict":
			v.Conflicts(func(c fsm.Conflict) bool { return try(c.Name) })
		case "missing":
			v.AscendMissing(func(e mbox.Entry) bool { return try(e.Name) })
		}
	}
}

var dots = strings.NewReplacer("^", ".", "/", ".")

// fold makes texts comparable, whatever their case and hierarchy separator.
func fold(text string) string { return dots.Replace(strings.ToLower(text)) }

// needle is the text to look for in keys: "user/Jane" finds jane.
func needle(text string) string { return strings.TrimPrefix(fold(text), "user.") }

// key is the text in which a name is found: the user name for an INBOX, otherwise the decoded mailbox name.
func key(ns mbox.Namespace, name mbox.Name) string {
	if user, _ := ns.Owner(name); name.IsInbox() {
		return fold(string(user))
	}
	text, err := mbox.DecodeUTF7(string(name))
	if err != nil {
		text = string(name)
	}
	return fold(text)
}
