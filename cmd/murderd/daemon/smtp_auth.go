package daemon

import (
	"context"
	"time"

	"murder/internal/auth"
	"murder/lmtp/smtpauth"
)

// senderLookupLimit is how long a message waits for a source that hangs.
const senderLookupLimit = 2 * time.Second

func (d *daemon) openSMTPAuth(f frontend) (*service, error) {
	c := &d.cfg.SMTPAuth
	srv := smtpauth.New(f.auth, c.MaxConnections, d.log)
	return &service{listeners: []listener{{"smtp_auth", c.Addrs(), c.Permissions(), srv.Serve}}, stop: srv.Shutdown}, nil
}

// senderCheck returns socketmap.Config.CheckSender.
func (d *daemon) senderCheck(login *auth.Mechanisms) func(context.Context, string) error {
	return func(ctx context.Context, user string) error {
		ctx, cancel := context.WithTimeout(ctx, senderLookupLimit)
		defer cancel()
		err := login.CheckSender(ctx, user, auth.Conn{Protocol: smtpauth.Protocol})
		if err != nil {
			d.log.Info("sender refused", "user", user, "err", err)
		}
		return err
	}
}
