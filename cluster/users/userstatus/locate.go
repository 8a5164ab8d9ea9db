package userstatus

import (
	"context"
	"errors"
	"fmt"
	"net/http"
	"slices"
	"strconv"
	"strings"
	"time"

	"murder/cluster/admin"
	"murder/cluster/peer/identity"
	"murder/cluster/peer/outcome"
	"murder/internal/backend"
	"murder/internal/cyrusadmin"
	"murder/internal/imapclient"
	"murder/internal/locate"
	"murder/internal/mbox"
	"murder/internal/recent"
	"murder/internal/sievescan"
)

const (
	// searchLimit ends a search before its request, so that what it has found is reported.
	searchLimit = admin.LocateLimit - 10*time.Second
	maxCopies   = 1000
)

// locateRoute has no call between nodes, so that a frontend cannot have the administrator's login used for it.
func (s *Service) locateRoute() admin.Route {
	return admin.LocateMessage.Handle(func(ctx context.Context, req admin.LocateRequest) (admin.Located, error) {
		return s.locateMessage(ctx, strings.TrimSpace(req.User), strings.TrimSpace(req.MessageID))
	})
}

func (s *Service) locateMessage(ctx context.Context, name, id string) (l admin.Located, err error) {
	if s.host.Role != identity.Coordinator {
		return l, &admin.Error{Code: http.StatusForbidden, Message: "only a coordinator can search a user's folders", Hint: "run the command there"}
	}
	if err := checkName(name); err != nil {
		return l, err
	}
	if searchText(recent.CleanMessageID(id)) == "" {
		return l, badTrace("give the Message-ID to search for")
	}

	reports, _ := s.reports(ctx, name)
	who, err := s.whoIs(name, reports)
	if err != nil {
		return l, err
	}
	inbox := locate.In(s.host.State(), who.Inbox)
	if inbox.Status != locate.Found {
		return l, &admin.Error{Code: http.StatusConflict, Message: string(who.User) + " has no inbox that can be searched now",
			Hint: admin.Suggest("user status", who.User)}
	}

	ctx, cancel := context.WithTimeout(ctx, searchLimit)
	defer cancel()
	// The folders are worth searching without the records.
	records, _ := s.trace(ctx, admin.TraceQuery{To: string(who.User), MessageID: id, Limit: maxTraced})

	l = admin.Located{User: string(who.User), Backend: string(inbox.Server()), Copies: []admin.MessageCopy{}}
	if err := s.searchBackend(ctx, who, id, &l); err != nil {
		return l, &admin.Error{Code: http.StatusBadGateway, Message: fmt.Sprintf("cannot search %s: %s", l.Backend, backend.Cause(err)),
			Hint: admin.Suggest("user status", who.User)}
	}

	l.Skipped = append(l.Skipped, foldersElsewhere(s.host.State(), who.Inbox, inbox.Server())...)
	l.Summary = whereabouts(l, droppedDuplicate(records.Deliveries, len(l.Copies)))
	return l, nil
}

// foldersElsewhere returns a user's folders that are not on the backend of their inbox.
func foldersElsewhere(v mbox.View, inbox mbox.Name, home mbox.Server) (folders []string) {
	mbox.Walk{Prefix: inbox + ".", Depth: -1}.Over(v, func(e mbox.Entry) bool {
		if e.Location.Server() != home {
			folders = append(folders, string(e.Name))
		}
		return true
	})
	return folders
}

func (s *Service) searchBackend(ctx context.Context, w who, id string, l *admin.Located) error {
	c, err := s.cfg.DialAdmin(ctx, mbox.Server(l.Backend))
	if err != nil {
		return err
	}
	defer c.Close()

	opened, err := c.Describe(ctx, []mbox.Name{w.Inbox})
	if err != nil {
		return err
	}
	if len(opened) == 0 { // a login could create an empty one
		return outcome.Refuse("it cannot open %s", w.Inbox)
	}
	l.Script, err = readScript(ctx, c, w.Inbox)
	if err != nil {
		return fmt.Errorf("reading the Sieve script: %w", err)
	}

	user, err := c.AsUser(ctx, w.User)
	if err != nil {
		return err
	}
	defer user.Close()
	return searchFolders(ctx, user, id, l)
}

// searchFolders searches the user's own folders, and the shared ones that their script files into.
func searchFolders(ctx context.Context, user *cyrusadmin.UserSession, id string, l *admin.Located) error {
	folders, err := user.Folders(ctx)
	if err != nil {
		return err
	}

	wanted := readTerm(id)
	munged := term{text: recent.Munge8Bit(wanted.text), literal: recent.Munge8Bit(wanted.literal)}

	filing, connected := actionsOf(l.Script, sievescan.FileInto), true
	for _, folder := range folders {
		shown := folderText(folder)
		if !user.Owns(folder) && ruleFor(filing, shown) == nil {
			continue
		}
		if !connected || len(l.Copies) >= maxCopies {
			l.Skipped = append(l.Skipped, shown)
			continue
		}

		candidates, err := user.SearchMessageID(ctx, folder, searchText(wanted.text))
		if err != nil {
			l.Skipped = append(l.Skipped, shown)
			connected = errors.As(err, new(*imapclient.StatusError))
			continue
		}

		l.Searched++
		for _, c := range candidates {
			if munged.is(recent.Munge8Bit(recent.CleanMessageID(c.MessageID))) {
				l.Copies = append(l.Copies, admin.MessageCopy{Folder: shown, UID: c.UID, Arrived: c.Arrived, Deleted: c.Deleted})
			}
		}
	}
	return nil
}

// searchText returns the longest part of an ID that Cyrus has stored unchanged, whatever its settings.
func searchText(id string) (longest string) {
	for part := range strings.FieldsFuncSeq(id, func(r rune) bool { return r <= ' ' || r > '~' }) {
		if len(part) > len(longest) {
			longest = part
		}
	}
	return longest
}

func folderText(name string) string {
	if text, err := mbox.DecodeUTF7(name); err == nil {
		return text
	}
	return name
}

// ruleFor returns the first action that files into a folder, or nil. Cyrus: sieve_utf8fileinto decides how a script writes names.
func ruleFor(filing []admin.SieveAction, folder string) *admin.SieveAction {
	for i, a := range filing {
		if a.Target == folder || folderText(a.Target) == folder {
			return &filing[i]
		}
	}
	return nil
}

// whereabouts words a result. Cyrus does not report which rule has fired, so it names only those that can explain the result.
func whereabouts(l admin.Located, dropped string) string {
	message := "the message"
	if dropped != "" {
		message = "a message with this ID"
	}

	skipped := ""
	if len(l.Skipped) > 0 {
		skipped = " Could not search " + abridge(l.Skipped) + "."
	}
	if len(l.Copies) == 0 {
		return fmt.Sprintf("The message was not found in %s of %s.", admin.Count(l.Searched, "folder"), l.User) +
			skipped + whyAbsent(l, dropped)
	}

	var folders []string
	var rules []admin.SieveAction
	filing := actionsOf(l.Script, sievescan.FileInto)
	for _, c := range slices.CompactFunc(slices.Clone(l.Copies), func(a, b admin.MessageCopy) bool { return a.Folder == b.Folder }) {
		folders = append(folders, strconv.Quote(c.Folder))
		if rule := ruleFor(filing, c.Folder); rule != nil {
			rules = append(rules, *rule)
		}
	}

	text := fmt.Sprintf("%s has %s in %s.", l.User, message, abridge(folders))
	if !slices.ContainsFunc(l.Copies, func(c admin.MessageCopy) bool { return !c.Deleted }) {
		text += " It is marked as deleted, so most mail clients hide it."
	}
	if len(rules) > 0 {
		effects := scriptEffects(&admin.SieveScript{Name: l.Script.Name, Actions: rules}, sievescan.FileInto)
		text += fmt.Sprintf(" The active Sieve script %q %s.", l.Script.Name, effects)
	}
	return text + dropped + skipped
}

func whyAbsent(l admin.Located, dropped string) string {
	script := l.Script
	if len(l.Skipped) > 0 {
		return " It may be there." + scriptWarning(script) + dropped
	}
	if dropped != "" {
		return dropped + " Cyrus drops a duplicate even if the first message has been deleted." + scriptWarning(script)
	}

	effects := scriptEffects(script, sievescan.Discard, sievescan.Redirect, sievescan.Include)
	if effects == "" {
		return " No active Sieve rule discards or forwards mail. If it was delivered, a mail client has probably deleted it, for example by POP3."
	}
	return fmt.Sprintf(" The active Sieve script %q %s. If it was delivered, either that applied, or a mail client has deleted it.", script.Name, effects)
}
