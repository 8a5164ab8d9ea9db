package mailbackup

import (
	"cmp"
	"context"
	"fmt"
	"io"
	"net/http"
	"slices"
	"strings"
	"time"

	"murder/cluster/admin"
	"murder/cluster/admin/names"
	"murder/cluster/peer/outcome"
	"murder/fsm"
	"murder/internal/mailexport"
	"murder/internal/mailrepo"
	"murder/internal/mbox"
)

// Export is the endpoint whose response mailexport.Receive reads.
var Export = admin.Endpoint[ExportRequest, admin.None]{Method: "POST", Path: "/v1/mailboxes/export", Access: admin.AccessAdmin, Event: "exported",
	Summary:  "Download the mail of a user or mailbox. On a coordinator; with `at`, on the backup node.",
	Response: admin.Body{Format: "Lines of JSON, each followed by `size` bytes. It is complete only with the `kind` `end`."}}

// ExportRequest names a user, or a mailbox with those below it.
type ExportRequest struct {
	Name string    `json:"name"`
	At   time.Time `json:"at,omitzero"` // the newest backup up to that time, instead of live mail
}

func (s *Service) export(ctx context.Context, req ExportRequest, w io.Writer) error {
	begun, send := false, mailexport.Send(w)
	put := func(it mailexport.Item, body io.Reader) error {
		if it.Kind == mailexport.Begin {
			admin.Describe(ctx, string(it.Folder), admin.Count(it.Total, "message"), sourceOf(it))
		}
		err := send(it, body)
		begun = err == nil // after a partial body, a Failure would be read as mail
		return err
	}

	export := s.exportLive
	if !req.At.IsZero() {
		export = s.exportSaved
	}
	err := export(ctx, req, put)
	if err != nil && begun {
		_ = send(mailexport.Item{Kind: mailexport.Failure, Text: brief(err.Error())}, nil) // the response is aborted either way
	}
	return err
}

func sourceOf(begin mailexport.Item) string {
	if begin.Date.IsZero() {
		return "live"
	}
	return "backup of " + begin.Date.UTC().Format(time.RFC3339)
}

func (s *Service) exportLive(ctx context.Context, req ExportRequest, put mailexport.Sink) error {
	v, err := s.admin.Latest(ctx)
	if err != nil {
		return err
	}
	root, err := names.Resolve(s.admin.Namespace(), req.Name, func(n mbox.Name) bool { _, ok := v.Get(n); return ok && !s.admin.Namespace().IsDeleted(n) })
	if root == "" {
		return cmp.Or(err, error(&admin.Error{Code: http.StatusNotFound, Message: fmt.Sprintf("there is no user or mailbox %.200q", req.Name),
			Hint: "for a deleted one, export a backup with --at"}))
	}

	source := mailexport.Live{Root: root, Names: map[mbox.Server][]mbox.Name{}, Dialer: s.admin, TempDir: s.cfg.TempDir}
	mbox.Subtree(v, root, func(e mbox.Entry) bool {
		if e.Transfer || v.OwnerInDoubt(e.Name) {
			err = outcome.Refuse("%s is being moved, or may belong to an earlier user of that name: see murderctl doctor, and try again", e.Name)
		} else if e.State == mbox.Active {
			source.Names[e.Location.Server()] = append(source.Names[e.Location.Server()], e.Name)
		}
		return err == nil
	})
	if err != nil || len(source.Names) == 0 {
		return cmp.Or(err, outcome.Refuse("%s is being created or renamed: try again in a moment", root))
	}
	return source.Export(ctx, put)
}

func (s *Service) exportSaved(ctx context.Context, req ExportRequest, put mailexport.Sink) error {
	if s.cfg.Settings().Repository == "" {
		nodes, err := s.targets(ctx, "")
		var ids []string
		for _, n := range nodes {
			ids = append(ids, n.ID)
		}
		return cmp.Or(err, outcome.Refuse("only a backup node exports its backups: run the command on %s", strings.Join(ids, " or ")))
	}

	defer s.Reading()()
	repo, err := s.Repository(ctx)
	if err != nil {
		return err
	}
	return ExportSaved(ctx, repo, s.admin.Namespace(), req, put)
}

// ExportSaved exports from the newest run up to req.At that has the name. Without a time, any run counts.
func ExportSaved(ctx context.Context, repo *mailrepo.Repository, ns mbox.Namespace, req ExportRequest, put mailexport.Sink) error {
	has := func(e mailrepo.Entry, name mbox.Name) bool { // each shared mailbox is an account of its own
		return e.Name == fsm.MoveRoot(name) || e.Name.Below(name) && !e.Name.IsInbox()
	}
	spellings := names.Spellings(ns, req.Name, true)
	all, err := repo.History(ctx, func(e mailrepo.Entry) bool {
		return slices.ContainsFunc(spellings, func(name mbox.Name) bool { return has(e, name) })
	})
	if err != nil {
		return err
	}

	early := slices.DeleteFunc(slices.Clone(all), func(e mailrepo.Entry) bool { return !req.At.IsZero() && e.Run.After(req.At) })
	saved := func(name mbox.Name) bool {
		return !ns.IsDeleted(name) && slices.ContainsFunc(early, func(e mailrepo.Entry) bool { return has(e, name) })
	}
	root, err := names.Resolve(ns, req.Name, func(name mbox.Name) bool { return saved(name) && !names.IgnoresDomain(ns, req.Name, name) })
	if root == "" && err == nil { // a folder's name can have an @
		root, err = names.Resolve(ns, req.Name, saved)
	}
	if root == "" {
		return cmp.Or(err, outcome.Refuse("this repository has no backup of %.200q from that time or before: see murderctl backup mail list", req.Name))
	}

	source := mailexport.Saved{Repository: repo, Root: root}
	for _, e := range early {
		if has(e, root) && (source.Entries == nil || e.Run.Equal(source.Entries[0].Run)) {
			source.Entries = append(source.Entries, e)
		}
	}
	if first := source.Entries[0]; slices.ContainsFunc(all, func(e mailrepo.Entry) bool {
		return e.Name == first.Name && e.Run.After(first.Run) && e.Identity != first.Identity
	}) {
		source.Warning = fmt.Sprintf("the name %s has had another owner since this backup", first.Name)
	}
	return source.Export(ctx, put)
}
