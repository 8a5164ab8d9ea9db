package admin

import (
	"context"
	"net/http"
	"net/url"
	"strconv"
	"strings"

	"murder/internal/mbox"
)

const (
	defaultPage = 1000
	maxPage     = 10000
	// maxScan is how many records one page may look at: a condition that hardly anything meets gives
	// short pages.
	maxScan = 500_000
	// stateMissing selects the active records whose backend lacks the mailbox.
	stateMissing = "missing"
)

// Values returns the parameters of ListMailboxes.
func (q MailboxQuery) Values() url.Values {
	v := make(url.Values)
	for key, value := range map[string]string{"prefix": q.Prefix, "pattern": q.Pattern, "server": q.Server, "state": q.State, "after": q.After} {
		if value != "" {
			v.Set(key, value)
		}
	}
	if q.Limit > 0 {
		v.Set("limit", strconv.Itoa(q.Limit))
	}
	if q.Consistent {
		v.Set("consistent", "1")
	}
	return v
}

func parseMailboxQuery(v url.Values) (MailboxQuery, error) {
	q := MailboxQuery{
		Prefix: v.Get("prefix"), Pattern: v.Get("pattern"), Server: v.Get("server"), State: v.Get("state"),
		After: v.Get("after"), Limit: defaultPage, Consistent: v.Has("consistent"),
	}
	if s := v.Get("limit"); s != "" {
		n, err := strconv.Atoi(s)
		if err != nil || n < 1 || n > maxPage {
			return q, badQuery("limit", s, "a number from 1 to 10000")
		}
		q.Limit = n
	}
	switch q.State {
	case "", mbox.Active.String(), mbox.Reserved.String(), stateMissing:
	default:
		return q, badQuery("state", q.State, "active, reserved or missing")
	}
	return q, nil
}

func (h handler) mailboxes(ctx context.Context, r *http.Request, _ None) (MailboxPage, error) {
	q, err := parseMailboxQuery(r.URL.Query())
	if err != nil {
		return MailboxPage{}, err
	}
	if q.Consistent {
		if _, err := h.node.Barrier(ctx); err != nil {
			return MailboxPage{}, err
		}
	}
	return list(h.node.View(), q), nil
}

func list(v mbox.View, q MailboxQuery) MailboxPage {
	page := MailboxPage{Index: v.Index(), Mailboxes: []Mailbox{}}
	match := q.matcher()
	scanned, last := 0, mbox.Name("")
	q.ascend(v, q.walk(), func(e mbox.Entry) bool {
		if len(page.Mailboxes) == q.Limit || scanned == maxScan {
			page.Next = string(last)
			return false
		}
		scanned++
		last = e.Name
		if string(e.Name) != q.After && match(e) {
			page.Mailboxes = append(page.Mailboxes, MailboxOf(e))
		}
		return true
	})
	return page
}

// locatedView skips the records of other backends without unpacking them. *fsm.View is one.
type locatedView interface {
	AscendAtFrom(prefix string, from mbox.Name, yield func(mbox.Entry) bool)
}

// ascend is w.Over, but may leave out the records of other backends.
func (q MailboxQuery) ascend(v mbox.View, w mbox.Walk, yield func(mbox.Entry) bool) {
	if located, ok := v.(locatedView); ok && q.Server != "" && w.Prefix == "" && w.Depth < 0 {
		located.AscendAtFrom(q.Server, w.From, yield)
		return
	}
	w.Over(v, yield)
}

// walk is the way past all that can match.
func (q MailboxQuery) walk() mbox.Walk {
	w := mbox.Walk{From: mbox.Name(q.After), Prefix: mbox.Name(q.Prefix), Depth: -1}
	if q.Pattern == "" {
		return w
	}
	p := mbox.CompilePattern("", q.Pattern, '.')
	w.Depth = p.Depth()
	// INBOX may be written in any case, so what such a pattern begins with says nothing.
	if prefix := p.Prefix(); strings.HasPrefix(prefix, q.Prefix) && (len(prefix) < 5 || !strings.EqualFold(prefix[:5], "INBOX")) {
		w.Prefix = mbox.Name(prefix)
	}
	return w
}

// matcher decides on records by everything but their place in the list.
func (q MailboxQuery) matcher() func(mbox.Entry) bool {
	named := func(mbox.Entry) bool { return true }
	if q.Pattern != "" {
		p := mbox.CompilePattern("", q.Pattern, '.')
		named = func(e mbox.Entry) bool { return p.Match(mbox.Extern(e.Name)) }
	}
	return func(e mbox.Entry) bool {
		return named(e) && (q.Server == "" || string(e.Location.Server()) == q.Server) &&
			(q.State == "" || e.State.String() == q.State || q.State == stateMissing && e.Missing)
	}
}

// MailboxOf describes a record.
func MailboxOf(e mbox.Entry) Mailbox {
	return Mailbox{
		Name: string(e.Name), Server: string(e.Location.Server()), Location: string(e.Location), ACL: string(e.ACL),
		State: e.State.String(), Transfer: e.Transfer, Missing: e.Missing, Index: e.Index,
	}
}

func (h handler) mailbox(ctx context.Context, r *http.Request, _ None) (Mailbox, error) {
	name := r.PathValue("name")
	if r.URL.Query().Has("consistent") {
		if _, err := h.node.Barrier(ctx); err != nil {
			return Mailbox{}, err
		}
	}
	e, ok := h.node.View().Get(mbox.Name(name))
	if !ok {
		return Mailbox{}, &Error{Code: http.StatusNotFound, Message: "no mailbox " + strconv.Quote(name),
			Hint: "names are internal: user.jane, not user/jane; list them with a prefix"}
	}
	return MailboxOf(e), nil
}
