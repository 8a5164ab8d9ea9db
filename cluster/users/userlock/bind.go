package userlock

import (
	"context"
	"fmt"
	"net/http"

	"murder/cluster/admin"
	"murder/cluster/peer/outcome"
	"murder/fsm"
)

// MayBind implements auth.Bindings.
func (s *Service) MayBind(user, subject string) bool { return s.host.State().MayBind(user, subject) }

// Bind implements auth.Bindings. Only a user's first login needs a leader.
func (s *Service) Bind(ctx context.Context, user, subject string) error {
	bind := fsm.PutCredentials{Rows: []fsm.Credential{{User: user, ID: subject, State: fsm.CredentialBound}}}
	if v := s.host.State(); !v.Enabled(bind) || v.Bound(user) && v.MayBind(user, subject) {
		return nil
	}

	ctx, cancel := context.WithTimeout(ctx, commitTimeout)
	defer cancel()
	if err := s.host.Propose(ctx, bind); err != nil {
		return fmt.Errorf("recording the first token of %s: %w", user, err)
	}
	s.host.Log.Info("token subject bound", "user", user)
	return nil
}

// reset removes a user's binding or revocations, and leaves a lock alone.
func (s *Service) reset(ctx context.Context, v *fsm.View, req admin.LockRequest) (report admin.LockReport, _ error) {
	if admin.CallerOf(ctx).Access < admin.AccessAdmin {
		return report, &admin.Error{Code: http.StatusForbidden, Message: "only an administrator may reset a binding or revocations"}
	}
	who, err := s.resolve(ctx, req.User)
	if err != nil {
		return report, err
	}
	admin.Describe(ctx, who.Name, "only "+req.Reset)

	var rows []fsm.Credential
	if req.Reset == "binding" && v.Bound(who.Name) {
		rows = append(rows, fsm.Credential{User: who.Name})
	}
	for _, c := range v.Revocations(who.Name) {
		if req.Reset == "revocations" && len(rows) < fsm.MaxCredentialRows {
			rows = append(rows, fsm.Credential{User: c.User, ID: c.ID})
		}
	}
	if len(rows) == 0 {
		return report, outcome.Refuse("%s has no %.20q to reset: the choices are binding and revocations", who.Name, req.Reset)
	}

	report.User = who.Name
	return report, s.host.Propose(ctx, fsm.PutCredentials{Rows: rows})
}
