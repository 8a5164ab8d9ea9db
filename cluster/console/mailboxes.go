package console

import (
	"cmp"
	"context"
	"fmt"
	"net/http"
	"net/url"
	"slices"
	"strconv"
	"strings"
	"time"

	"murder/cluster/admin"
	"murder/internal/mbox"
)

// backendsAge is how old the states of the backends may be next to search results, which must not wait for other nodes
// each time.
const backendsAge = 10 * time.Second

type searchPage struct {
	frame
	Filter         admin.SearchQuery
	Servers        []string
	Users, Folders []hit
	Next           string
	Start          bool // nothing has been searched for yet
}

type hit struct {
	admin.SearchHit
	Before, Match, After string // the name, split at the text that was found
	Out                  bool   // its backend fails
}

func (c *Console) search(w http.ResponseWriter, r *http.Request) {
	v := r.URL.Query()
	q := admin.SearchQuery{Text: strings.TrimSpace(v.Get("q")), Server: v.Get("server"), State: v.Get("state")}
	q.Offset, _ = strconv.Atoi(v.Get("offset"))
	found, err := admin.Search.WithQuery(q.Values()).Do(r.Context(), c.cfg.API)
	if err != nil {
		c.refused(w, r, "The search failed.", err)
		return
	}
	if len(found.Hits) == 1 && !found.Partial && q == (admin.SearchQuery{Text: q.Text}) && q.Text != "" {
		http.Redirect(w, r, "/mailbox?"+url.Values{"name": {found.Hits[0].Mailbox.Name}}.Encode(), http.StatusSeeOther)
		return
	}
	p := searchPage{frame: c.frame(w, r, "Mailboxes"), Filter: q, Start: q == admin.SearchQuery{}}
	backends, err := c.backends.within(backendsAge)
	p.failed("The backends", err)
	out := make(map[string]bool)
	for _, b := range viewBackends(backends) {
		p.Servers, out[b.Server] = append(p.Servers, b.Server), b.Verdict.Out()
		if p.Start && b.Verdict.Out() && b.Users > 0 { // the help desk starts here, and gets those users' calls
			p.Notes = append(p.Notes, b.Server+" "+b.Verdict.What+". "+b.Verdict.Impact)
		}
	}
	slices.Sort(p.Servers)
	for _, found := range found.Hits {
		h := hit{SearchHit: found, Out: out[found.Mailbox.Server]}
		if h.Before, h.Match, h.After = cutFold(c.display(found.Mailbox.Name), q.Text); h.User != "" {
			p.Users = append(p.Users, h)
		} else {
			p.Folders = append(p.Folders, h)
		}
	}
	p.Query, p.Headline = q.Text, fmt.Sprintf("%s and %s found.", count(len(p.Users), "user", "users"), count(len(p.Folders), "folder", "folders"))
	switch {
	case len(found.Hits) == 0:
		p.Headline = "No user or shared folder was found."
	case found.More || q.Offset > 0:
		p.Headline = fmt.Sprintf("Matches %s to %s.", num(q.Offset+1), num(q.Offset+len(found.Hits)))
	case len(p.Folders) == 0:
		p.Headline = count(len(p.Users), "user", "users") + " found."
	}
	if q.Text != "" && len(found.Hits) > 0 {
		p.Detail = "Names that begin with “" + q.Text + "” come first."
	}
	if found.More {
		p.Headline = strings.TrimSuffix(p.Headline, ".") + "; there are more."
		p.Next = with(r, "offset", strconv.Itoa(q.Offset+len(found.Hits)))
	}
	if p.Start {
		p.Headline, p.Detail = "Find a user or a shared folder.", "Enter an address, or any part of a name."
	}
	if found.Partial {
		p.Notes = append(p.Notes, "The result may be incomplete. Refresh in a moment, or narrow the search.")
	}
	c.render(w, http.StatusOK, "mailboxes", p)
}

// cutFold splits a text around the first match of part, in any case.
func cutFold(text, part string) (before, match, after string) {
	for i := range text {
		if end := i + len(part); part != "" && end <= len(text) && strings.EqualFold(text[i:end], part) {
			return text[:i], text[i:end], text[end:]
		}
	}
	return text, "", ""
}

func stateOf(m admin.Mailbox) string {
	switch {
	case m.Transfer:
		return "moving"
	case m.Missing:
		return "missing on its backend"
	case m.State == mbox.Reserved.String():
		return "being created"
	}
	return m.State
}

// record is what the map knows about one name.
type record struct {
	admin.Detail
	Name       string
	Partition  string
	Changed    string        // when it last changed
	History    []admin.Event // newest first
	Undelete   string        // the command, if Cyrus has kept copies
	Shared     bool
	TakesQuota bool // it is an existing inbox or shared mailbox
}

// Argument is a spelling of the name that has only one reading, for forms and commands.
func (r record) Argument() string { return cmp.Or(r.Spelling, r.Name) }

func (c *Console) record(ctx context.Context, name string) (rec record, err error) {
	rec.Name = name
	if rec.Detail, err = admin.GetDetail.At(name).Do(ctx, c.cfg.API); err != nil {
		return rec, err
	}
	if len(rec.Deleted) > 0 {
		rec.Undelete = admin.Suggest("mailbox undelete", rec.Argument())
	}
	rec.History, err = admin.GetHistory.At(name).Do(ctx, c.cfg.API)
	if slices.Reverse(rec.History); err != nil || rec.Mailbox == nil {
		return rec, err
	}
	_, personal := mbox.Name(name).User()
	rec.Shared = !personal && !c.cfg.Namespace.IsDeleted(mbox.Name(name))
	rec.TakesQuota = rec.Shared || mbox.Name(name).IsInbox()
	rec.Partition = mbox.Location(rec.Location).Partition()
	after, before := rec.ChangedAfter, rec.ChangedBefore
	switch i := slices.IndexFunc(rec.History, func(e admin.Event) bool { return e.Index == rec.Index }); {
	case i >= 0:
		rec.Changed = c.when(rec.History[i].At)
	case !after.IsZero() && !before.IsZero():
		rec.Changed = "between " + c.when(after) + " and " + c.when(before)
	case !after.IsZero():
		rec.Changed = "after " + c.when(after)
	case !before.IsZero():
		rec.Changed = "before " + c.when(before)
	}
	return rec, nil
}

type mailboxPage struct {
	frame
	Record  record
	Owner   string
	Command string
}

// mailbox shows a folder. An INBOX stands for its user, if a login can have that name.
func (c *Console) mailbox(w http.ResponseWriter, r *http.Request) {
	name, ns := mbox.Name(r.URL.Query().Get("name")), c.cfg.Namespace
	if err := name.Validate(); err != nil {
		c.message(w, r, http.StatusBadRequest, "“"+string(name)+"” is not a mailbox name.", err.Error())
		return
	}
	p := mailboxPage{frame: c.frame(w, r, "Mailboxes"), Command: admin.Suggest("mailbox show", name)}
	if owner, ok := ns.Owner(name); ok {
		if canonical, err := ns.Canonical(string(owner)); err == nil && canonical == owner {
			p.Owner = string(owner)
		}
	}
	if p.Owner != "" && ns.Inbox(mbox.UserID(p.Owner)) == name {
		c.showUser(w, r, p.Owner)
		return
	}
	var err error
	if p.Record, err = c.record(r.Context(), string(name)); err != nil {
		c.refused(w, r, "The mailbox could not be read.", err)
		return
	}
	code, rec := http.StatusOK, p.Record
	switch p.Title = c.display(string(name)); {
	case rec.Mailbox == nil && len(rec.Deleted) > 0:
		p.Headline, p.Detail = p.Title+" was deleted.", rec.Deleted[0].Server+" still has its mail."
	case rec.Mailbox == nil && rec.Tombstone != nil:
		p.Headline, p.Detail = p.Title+" was deleted.", "Deleted "+c.when(rec.Tombstone.Deleted)+" on "+rec.Tombstone.Server+"."
	case rec.Mailbox == nil:
		code, p.Headline = http.StatusNotFound, p.Title+" does not exist."
	case len(rec.Claims) > 0:
		p.Headline, p.Detail = fmt.Sprintf("%s is on %s, but %s claims it too.", p.Title, rec.Server, rec.Claims[0].Claimant), "Both copies are kept until you decide."
	case stateOf(*rec.Mailbox) == mbox.Active.String():
		p.Headline = p.Title + " is on " + rec.Server + "."
	default:
		p.Headline, p.Detail = p.Title+" is "+stateOf(*rec.Mailbox)+".", "Mail for it is deferred."
	}
	c.render(w, code, "mailbox", p)
}
