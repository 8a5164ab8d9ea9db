package dev

import (
	"context"
	"errors"
	"fmt"

	"github.com/emersion/go-imap/v2/imapclient"
)

// idleAcrossMove returns a step that keeps a session of the first user in IDLE during a move, and then expects it to be told
// of new mail.
func (g *guide) idleAcrossMove(move func(context.Context) (string, error)) func(context.Context) (string, error) {
	return func(ctx context.Context) (string, error) {
		user := g.o.Users[0]
		counts := make(chan uint32, 1) // the latest
		c, err := g.loginWith(ctx, g.plan.frontend().addr["imap"], user, &imapclient.Options{UnilateralDataHandler: &imapclient.UnilateralDataHandler{
			Mailbox: func(data *imapclient.UnilateralDataMailbox) {
				if data.NumMessages == nil {
					return
				}
				select {
				case <-counts:
				default:
				}
				counts <- *data.NumMessages
			}}})
		if err != nil {
			return "", err
		}
		defer c.Close()
		before, err := c.Select("INBOX", nil).Wait()
		if err != nil {
			return "", err
		}
		idle, err := c.Idle()
		if err != nil {
			return "", err
		}
		result, err := move(ctx)
		if err != nil {
			return "", err
		}
		if err := g.send(ctx, "Sent after a move, "+g.subject, user); err != nil {
			return "", err
		}
		now, err := g.subjects(ctx, user)
		if err != nil {
			return "", err
		}
		total := 0
		for _, n := range now {
			total += n
		}
		for told := 0; told != total; {
			select {
			case n := <-counts:
				told = int(n)
			case <-c.Closed():
				return "", errors.New("the session in IDLE was disconnected")
			case <-ctx.Done():
				return "", fmt.Errorf("the session in IDLE knows of %d messages, not of %d", told, total)
			}
		}
		return fmt.Sprintf("%s\n   the session stayed in IDLE, and was told of all %d new messages", result, total-int(before.NumMessages)),
			errors.Join(idle.Close(), idle.Wait())
	}
}
