package health

import (
	"errors"
	"fmt"
	"os"
	"testing"
	"time"

	"murder/cluster/admin"
	"murder/internal/backend"
)

func TestVerdicts(t *testing.T) {
	afterLogin := func(err error) backend.State {
		set := backend.New(backend.Config{})
		set.LoginEnded("be1", backend.IMAP, err)
		return set.State("be1")[0]
	}
	for name, c := range map[string]struct {
		seen           backend.State
		verdict, state string
		finding        string
	}{
		"it works":          {backend.State{}, "up", "up", ""},
		"late greeting":     {backend.State{Delay: 3 * time.Second}, "slow", "up", admin.LevelNotice},
		"handshake timeout": {afterLogin(fmt.Errorf("%w: %w", backend.ErrTLS, os.ErrDeadlineExceeded)), "slow", "unusable", admin.LevelProblem},
		"check timeout":     {backend.State{Problem: backend.Fault{Reason: "late", Slow: true}}, "slow", "unusable", admin.LevelProblem},
		"bad certificate":   {afterLogin(backend.ErrTLS), "misconfigured", "unusable", admin.LevelProblem},
		"wrong password":    {backend.State{Refused: "NO", RefusedAt: time.Now()}, "misconfigured", "refused", admin.LevelProblem},
		"other namespace":   {backend.State{Problem: backend.Fault{Reason: "namespace"}}, "misconfigured", "misconfigured", admin.LevelProblem},
		"login error":       {afterLogin(errors.New("NO internal error")), "failing", "unusable", admin.LevelProblem},
		"maintenance":       {backend.State{Problem: backend.Fault{Reason: "closed", Closed: true}}, "down", "down", admin.LevelProblem},
	} {
		s := statusOf(c.seen, []backend.State{c.seen}, false)
		b := admin.Backend{Services: []admin.BackendStatus{s}}
		f, _ := b.Finding()
		if h := b.Health(); s.Verdict != c.verdict || h.Verdict != c.verdict || s.State != c.state || h.State != c.state || f.Level != c.finding {
			t.Errorf("%s: %+v, %+v", name, s, f)
		}
		if s.Verdict == admin.VerdictSlow && s.Hint != "" {
			t.Errorf("%s: advice %q", name, s.Hint)
		}
	}
}
