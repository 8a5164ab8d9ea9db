package socketmap

import (
	"context"
	"errors"

	"murder/internal/auth"
)

// sender answers the map sasl-access, which finds the users who may no longer send. The value is an action of
// Postfix's access(5), where 521 also closes the session.
func (s *Server) sender(ctx context.Context, user string) answer {
	if s.cfg.CheckSender == nil {
		return noMap
	}

	switch err := s.cfg.CheckSender(ctx, user); {
	case err == nil:
		return absent
	case errors.Is(err, auth.ErrRejected):
		return answer{found, "521 5.7.1 This account may not send mail"}
	}
	return answer{temporary, "this server has been taken out of service"}
}
