package userstatus

import (
	"cmp"
	"context"
	"fmt"
	"maps"
	"slices"
	"sync"
	"time"

	"murder/cluster/admin"
	"murder/internal/backend"
	"murder/internal/mbox"
	"murder/internal/sleep"
)

// One locked or corrupt inbox leaves its backend healthy. So after a late or failed delivery, a frontend repeats RCPT for that user
// until it works, and doctor names the user meanwhile. That does not depend on when the MTA retries.

const (
	// maxStuck limits the users that a frontend watches. A locked one occupies an lmtpd, for at most stuckProbeLimit.
	maxStuck        = 4
	stuckProbeLimit = 30 * time.Minute
	stuckRetry      = 5 * time.Second
	reportedAfter   = 30 * time.Second
)

type stuckUser struct {
	server mbox.Server
	since  time.Time
	reply  string // "" while there has been none
}

type stuckUsers struct {
	mu    sync.Mutex
	users map[mbox.UserID]*stuckUser
}

// Suspect starts to watch a user whose delivery is late or has failed in Cyrus. It does not block.
func (s *Service) Suspect(user mbox.UserID, server mbox.Server) {
	s.stuck.mu.Lock()
	defer s.stuck.mu.Unlock()
	if user == "" || s.stuck.users[user] != nil || len(s.stuck.users) >= maxStuck {
		return
	}

	state := &stuckUser{server: server, since: time.Now()}
	s.stuck.users[user] = state
	s.host.Go(func(ctx context.Context) {
		for s.staysStuck(ctx, user, state) {
			sleep.For(ctx, stuckRetry)
		}

		s.stuck.mu.Lock()
		defer s.stuck.mu.Unlock()
		delete(s.stuck.users, user)
	})
}

// staysStuck waits for one probe. A failure of the whole backend ends the watch, because it has its own finding.
func (s *Service) staysStuck(ctx context.Context, user mbox.UserID, state *stuckUser) bool {
	f := s.cfg.Frontend()
	if f == nil || f.ProbeRecipient == nil || ctx.Err() != nil {
		return false
	}
	ctx, cancel := context.WithTimeout(ctx, stuckProbeLimit)
	defer cancel()
	code, text, err := f.ProbeRecipient(ctx, user)

	s.stuck.mu.Lock()
	defer s.stuck.mu.Unlock()
	state.reply = text
	if err != nil {
		return ctx.Err() != nil
	}
	return code == 451 && backend.CannotOpen(text)
}

func (s *Service) stuckFindings() (list []admin.Finding) {
	s.stuck.mu.Lock()
	defer s.stuck.mu.Unlock()
	for _, user := range slices.Sorted(maps.Keys(s.stuck.users)) {
		if state := s.stuck.users[user]; time.Since(state.since) >= reportedAfter {
			list = append(list, state.finding(user))
		}
	}
	return list
}

func (u *stuckUser) finding(user mbox.UserID) admin.Finding {
	server := string(u.server)
	cause, step := "locked", admin.Do("find the process that holds this user's lock with lslocks, and end it if it is a client's session").On(server)
	if u.reply != "" {
		cause, step = "corrupt", admin.Do("read what Cyrus's log says about this inbox").On(server).See("docs/runbooks/restore-mail.md")
	}

	return admin.Finding{Level: admin.LevelProblem, Kind: "inbox", Subject: string(user), CausedBy: server, Since: u.since, Users: 1,
		Detail:    fmt.Sprintf("does not open on %s: %s", server, cmp.Or(u.reply, "Cyrus does not respond for this user")),
		Impact:    "Mail for this user is deferred.",
		Diagnosis: admin.Diagnose(cause, fmt.Sprintf("the inbox of %s does not open", user), step)}
}
