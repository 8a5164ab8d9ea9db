package commands

import (
	"context"
	"errors"
	"fmt"
	"net/http"
	"strings"
	"sync/atomic"

	"github.com/spf13/cobra"
	"golang.org/x/sync/errgroup"

	"murder/cluster/admin"
)

// concurrentKicks keeps an unresponsive node from delaying each of a user's sessions in turn.
const concurrentKicks = 16

func newSessionKick(c *ctl) *cobra.Command {
	var user, reason string
	cmd := &cobra.Command{
		Use: "kick ID | --user USER", Short: "Disconnect a client session, or all sessions of a user",
		Long: "ID is from \"session list\". Most clients reconnect automatically; \"user lock\" prevents that.\n" +
			"Use --user on a coordinator. It exits with 1 if sessions may remain on a node that it could not reach.",
		Example: "  murderctl session kick --user jane --reason 'password changed'\n" +
			"  murderctl session kick 5KQ2M7XA",
		Args: func(_ *cobra.Command, args []string) error {
			if len(args) > 1 || (len(args) == 0) == (strings.TrimSpace(user) == "") {
				return errors.New("name either one session, or a user with --user")
			}
			return nil
		},
		RunE: func(cmd *cobra.Command, args []string) error {
			if len(args) == 0 {
				return c.kickUser(cmd, user, reason)
			}

			node, err := c.kick(cmd, args[0], reason)
			if err != nil {
				return err
			}
			c.done(cmd, "session %s on %s was ended", args[0], node)
			return nil
		},
	}
	cmd.Flags().StringVar(&user, "user", "", "disconnect all sessions of this `user`")
	cmd.Flags().StringVar(&reason, "reason", "", "`text` to send to the client")
	return cmd
}

func (c *ctl) kick(cmd *cobra.Command, id, reason string) (node string, err error) {
	err = c.ask(cmd, func(ctx context.Context, client *admin.Client) error {
		a, err := admin.KickSession.At(id).With("reason", reason).With("by", operatorName()).Do(ctx, client)
		node = a.Node
		return err
	})
	return node, err
}

// kickUser disconnects each session by its ID, which nodes of all releases support and audit.
func (c *ctl) kickUser(cmd *cobra.Command, user, reason string) error {
	list, err := c.sessionsOf(cmd, user)
	if err != nil {
		return err
	}

	var ended atomic.Int32
	var kicks errgroup.Group
	kicks.SetLimit(concurrentKicks)
	for _, s := range list.Sessions {
		kicks.Go(func() error {
			_, err := c.kick(cmd, s.ID, reason)
			if refusal, ok := errors.AsType[*admin.Error](err); ok && refusal.Code == http.StatusNotFound {
				return nil
			}
			if err != nil {
				return fmt.Errorf("disconnecting session %s on %s: %w", s.ID, s.Node, err)
			}
			ended.Add(1)
			return nil
		})
	}
	err = kicks.Wait()
	c.done(cmd, "disconnected %s of %s", admin.Count(int(ended.Load()), "session"), user)
	if err != nil {
		return err
	}

	gaps := sessionGaps(list)
	if gaps == "" && int(ended.Load()) < len(list.Sessions) {
		// A session that was not found has logged out, or its node has stopped responding.
		list, err = c.sessionsOf(cmd, user)
		gaps = sessionGaps(list)
	}
	if gaps != "" {
		return fmt.Errorf("%s may have more sessions, because the list was incomplete:\n%s", user, gaps)
	}
	return err
}

func (c *ctl) sessionsOf(cmd *cobra.Command, user string) (list admin.SessionList, err error) {
	err = c.ask(cmd, func(ctx context.Context, client *admin.Client) error {
		list, err = admin.ListSessions.With("user", user).Do(ctx, client)
		return err
	})
	return list, err
}

// sessionGaps describes what a list lacks, or returns "".
func sessionGaps(list admin.SessionList) string {
	gaps := partial(list.Only, list.Missing)
	if len(list.Truncated) > 0 {
		return joinLines(gaps, "too many sessions on "+join(list.Truncated...)+": repeat the command")
	}
	return gaps
}
