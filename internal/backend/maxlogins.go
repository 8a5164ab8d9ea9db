package backend

import (
	"errors"
	"regexp"
	"slices"
	"strconv"
	"time"

	"murder/internal/mbox"
)

// Cyrus's limits on logins.
const (
	PerHostLimit = "maxlogins_per_host"
	PerUserLimit = "maxlogins_per_user"
)

// A refusal counts the sessions for each limit that is set, reached or not (imapd.c, checklimits; pop3d.c, openinbox).
var sessionCount = regexp.MustCompile(`(?:Too many open connections[^(]*\(|, )(\d{1,9}) of (\d{1,9}) (from|for) `)

// ReachedLimits returns the options because of which Cyrus has refused a login.
func ReachedLimits(err error) (options []string) {
	if err == nil {
		return nil
	}
	for _, m := range sessionCount.FindAllStringSubmatch(err.Error(), 2) {
		count, _ := strconv.Atoi(m[1]) // only digits match
		limit, _ := strconv.Atoi(m[2])
		switch {
		case count < limit:
		case m[3] == "from":
			options = append(options, PerHostLimit)
		default:
			options = append(options, PerUserLimit)
		}
	}
	return options
}

// SessionRefused records a user's refusal that a probe would not see: by PerHostLimit, or by a crash in autocreate.
func (s *Set) SessionRefused(name mbox.Server, err error) {
	if errors.Is(err, ErrLeftOpen) {
		_, srv := s.use(name)
		srv.crashed.Store(time.Now().Unix())
	}
	if slices.Contains(ReachedLimits(err), PerHostLimit) {
		_, srv := s.use(name)
		srv.limited.Store(time.Now().Unix())
	}
}

// LimitedAt returns the time of the last refusal that SessionRefused has recorded, or a time long ago.
func (s *Set) LimitedAt(name mbox.Server) time.Time {
	s.mu.RLock()
	defer s.mu.RUnlock()
	if srv := s.servers[name]; srv != nil {
		return time.Unix(srv.limited.Load(), 0)
	}
	return time.Time{}
}
