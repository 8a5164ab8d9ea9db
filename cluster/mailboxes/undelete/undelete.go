// Package undelete brings back mailboxes that Cyrus's delayed deletion has kept. It renames them on their backend, which
// then updates the map as for any other rename. Nothing is overwritten or deleted.
package undelete

import (
	"context"
	"errors"
	"fmt"
	"strings"
	"time"

	"murder/cluster/admin"
	"murder/cluster/backends"
	"murder/cluster/peer/outcome"
	"murder/cluster/service"
	"murder/internal/cyrusadmin"
	"murder/internal/imapclient"
	"murder/internal/mbox"
)

// Request names a deleted folder or user.
type Request struct {
	Name string `json:"name"`          // as typed: a mailbox, a user, or one kept copy
	To   string `json:"to,omitempty"`  // another name to bring it back under
	All  bool   `json:"all,omitempty"` // also the folders below it that were deleted at other times
	// Apply carries out the plan with this Fingerprint. Otherwise only the plan is returned.
	Apply       bool   `json:"apply,omitempty"`
	Fingerprint string `json:"fingerprint,omitempty"`
}

// Report is the plan, or what came of it.
type Report struct {
	Name        string   `json:"name"`
	Folders     []Folder `json:"folders"`
	Notes       []string `json:"notes,omitempty"`
	Fingerprint string   `json:"fingerprint"`
	Applied     bool     `json:"applied"`
}

// Folder is one mailbox that comes back.
type Folder struct {
	Name    mbox.Name   `json:"name"`
	Copy    mbox.Name   `json:"copy"`
	Server  mbox.Server `json:"server"`
	Deleted time.Time   `json:"deleted"`
}

// Service undeletes mailboxes. Call Register before the node starts.
type Service struct {
	host  *service.Host
	admin backends.Admin
}

// Register gives the service its node.
func (s *Service) Register(h *service.Host, registry *backends.Registry) {
	s.host, s.admin = h, registry.Admin(backends.ReachInService).Verified()
}

func (s *Service) undelete(ctx context.Context, req Request) (Report, error) {
	v, err := s.admin.Latest(ctx)
	if err != nil {
		return Report{}, err
	}
	if s.admin.Authname() == "" {
		return Report{}, outcome.Refuse("%v", cyrusadmin.ErrNoIdentity)
	}

	report, err := plan(v, s.admin.Namespace(), req)
	if err == nil {
		err = s.authorize(ctx, req, report)
	}
	if err == nil && req.To == "" {
		err = s.checkSameOwner(ctx, report.Folders)
	} else if err == nil && s.mayChangeHands(ctx, v, report.Folders) {
		report.Notes = append([]string{earlierOwnerWarning}, report.Notes...)
	}
	if err != nil || !req.Apply {
		return report, err
	}
	admin.Describe(ctx, report.Name, admin.Count(len(report.Folders), "folder")+" as "+string(report.Folders[0].Name))
	if req.Fingerprint != report.Fingerprint {
		return Report{}, outcome.Refuse("the deleted copies of %s have changed since the plan was made: review the new plan", report.Name)
	}

	if err := s.rename(ctx, report.Folders); err != nil {
		return Report{}, err
	}
	report.Applied = true
	_, _ = s.host.Barrier(ctx) // so that the next command sees the new names; they are committed either way
	return report, nil
}

// authorize lets the help desk return mail only to its former owner, who must be an ordinary user.
func (s *Service) authorize(ctx context.Context, req Request, plan Report) error {
	if req.To != "" {
		return admin.RequireAdmin(ctx, "undelete under another name")
	}

	checked := make(map[mbox.UserID]bool)
	for _, f := range plan.Folders {
		owner, _ := s.admin.Namespace().Owner(f.Name)
		if checked[owner] {
			continue
		}
		if err := admin.MayChange(ctx, owner); err != nil {
			return err
		}
		checked[owner] = true
	}
	return nil
}

// rename continues after a folder that Cyrus refuses, so that one odd folder does not keep back a user's mail.
func (s *Service) rename(ctx context.Context, folders []Folder) error {
	clients := make(map[mbox.Server]*cyrusadmin.Client)
	var refused []error
	for i, f := range folders {
		c := clients[f.Server]
		if c == nil {
			var err error
			if c, err = s.admin.Dial(ctx, f.Server); err != nil {
				return fmt.Errorf("logging in to %s: %w", f.Server, err)
			}
			defer c.Close()
			clients[f.Server] = c
		}

		err := restore(ctx, s.host.State(), c, f)
		_, isRefusal := errors.AsType[*imapclient.StatusError](err)
		switch {
		case (f.Name.IsInbox() || len(refused) == len(folders)-1) && blockedByConversations(c, err):
			return outcome.Refuse("%s refuses to restore %s (%v), and keeps the copy. In the storage layout of Cyrus 3.4 or earlier, "+
				"this needs conversations: off; see docs/guides/mailboxes.md#if-an-undelete-needs-conversations-off", f.Server, f.Name, err)
		case isRefusal && !f.Name.IsInbox():
			refused = append(refused, fmt.Errorf("%s: %w", f.Name, err))
		case err != nil:
			return fmt.Errorf("renaming %s on %s, after %d of %d folders: %w; repeat the command to continue",
				f.Copy, f.Server, i, len(folders), err)
		}
	}
	if len(refused) > 0 {
		return outcome.Refuse("Cyrus refused %d of %d folders, whose copies are still kept; its log says why. The first: %v",
			len(refused), len(folders), refused[0])
	}
	return nil
}

// blockedByConversations recognizes the refusal of Cyrus's mailbox_rename_copy (mailbox.c), which no retry changes.
func blockedByConversations(c *cyrusadmin.Client, err error) bool {
	refusal, ok := errors.AsType[*imapclient.StatusError](err)
	return ok && c.HasConversations() && strings.Contains(refusal.Text, "Invalid mailbox name")
}

// Undelete is the endpoint of Routes.
var Undelete = admin.Endpoint[Request, Report]{Method: "POST", Path: "/v1/undelete", Access: admin.AccessHelpDesk, Timeout: time.Hour, Event: "undeleted",
	Summary: "Plan or apply the return of a deleted folder or user that Cyrus has kept. On a coordinator."}

// Routes is the service's part of the admin API.
func Routes(s *Service) []admin.Route {
	return []admin.Route{Undelete.Handle(backends.Replicated(&s.admin, s.undelete))}
}
