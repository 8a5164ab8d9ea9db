package lmtp

import (
	"context"

	"murder/internal/mbox"
)

// Probe logs in to a backend and begins a transaction, as a delivery would. It sends no message.
func (s *Server) Probe(ctx context.Context, server mbox.Server) error {
	c, err := dial(ctx, &s.cfg, server, new(progress))
	if err != nil {
		return err
	}
	defer c.quit()
	defer context.AfterFunc(ctx, func() { c.conn.Close() })()
	rep, err := c.ask(c.mail(&envelope{}, 0))
	switch {
	case err != nil:
		return lost("MAIL", err)
	case !rep.is2xx():
		return unexpected("MAIL", rep, replyBackendState)
	}
	return nil
}
