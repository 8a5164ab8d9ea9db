package auth

import (
	"context"
	"errors"
	"fmt"
	"sync"
	"time"

	"murder/internal/auth/template"
)

// domainCheckedFor spares saslauthd a refusal at every login, which PAM logs and may delay.
const domainCheckedFor = time.Hour

var errDomainIgnored = fmt.Errorf("%w: saslauthd accepts this password for any domain, so only users of namespace.defaultdomain "+
	"can log in: start saslauthd with -r", ErrRejected)

// checkDomain refuses a correct password that also works in a domain that does not exist. It may be a namesake's.
//
// Cyrus: without -r, saslauthd gives PAM and shadow only the local part (saslauthd(8)).
func (s *Saslauthd) checkDomain(ctx context.Context, user, password string, c Conn) error {
	probe, hasDomain := template.For(user, c.Protocol).Probe(nil)
	if !s.Virtual || !hasDomain || s.checked.recently(user) {
		return nil
	}

	switch err := s.ask(ctx, probe, password, c); {
	case err == nil:
		return errDomainIgnored
	case !errors.Is(err, ErrRejected):
		return err
	}
	s.checked.add(user)
	return nil
}

// checkedNames are the names whose domain saslauthd has compared. That can differ by user, as PAM tries several modules.
type checkedNames struct {
	mu sync.Mutex
	at map[string]time.Time
}

func (n *checkedNames) recently(user string) bool {
	n.mu.Lock()
	defer n.mu.Unlock()
	return time.Since(n.at[user]) < domainCheckedFor
}

func (n *checkedNames) add(user string) {
	n.mu.Lock()
	defer n.mu.Unlock()
	if n.at == nil || len(n.at) >= rememberUsers {
		n.at = make(map[string]time.Time)
	}
	n.at[user] = time.Now()
}
