package auth

import (
	"context"
	"errors"
	"fmt"
	"time"

	"murder/internal/auth/template"
)

// domainCheckedFor spares saslauthd a refusal at every login, for which PAM blocks a worker for seconds. The result holds for all
// users, because it depends on how saslauthd was started.
const domainCheckedFor = 10 * time.Minute

var errDomainIgnored = fmt.Errorf("%w: saslauthd accepts this password for any domain, so only users of namespace.defaultdomain "+
	"can log in: start saslauthd with -r", ErrRejected)

// checkDomain refuses a correct password that also works in a domain that does not exist. It may be a namesake's.
//
// Cyrus: without -r, saslauthd gives PAM and shadow only the local part (saslauthd(8)).
func (s *Saslauthd) checkDomain(ctx context.Context, user, password string, c Conn) error {
	probe, hasDomain := template.For(user, c.Protocol).Probe(nil)
	if at := s.checked.Load(); !s.Virtual || !hasDomain || at != nil && time.Since(*at) < domainCheckedFor {
		return nil
	}

	switch err := s.ask(ctx, probe, password, c); {
	case err == nil:
		return errDomainIgnored
	case !errors.Is(err, ErrRejected):
		return err
	}
	s.checked.Store(new(time.Now()))
	return nil
}
