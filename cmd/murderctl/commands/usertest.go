package commands

import (
	"context"
	"errors"
	"fmt"
	"strings"

	"github.com/spf13/cobra"

	"murder/cluster/admin"
	"murder/cmd/murderctl/output"
	"murder/internal/textfile"
)

// Exit codes of "user test" beside 0 for a user who may log in.
const (
	exitMayNot      = exitCode(1)
	exitUnavailable = exitCode(3)
)

func newUserTest(c *ctl) *cobra.Command {
	var q admin.UserQuestion
	var password bool
	var token string
	cmd := &cobra.Command{
		Use: "test NAME", Short: "Test a login against each authentication source", Args: cobra.ExactArgs(1),
		Long: "A frontend queries each source, bypassing its cache; a coordinator chooses one. As in a real login, a\n" +
			"password is not sent to the sources after the one that decides. Exits with 0 if the user may log in,\n" +
			"1 if not, and 3 if the deciding source is unavailable.",
		Example: "  murderctl user test jane\n" +
			"  murderctl user test jane --password --protocol pop3",
		RunE: func(cmd *cobra.Command, args []string) error {
			q.User = args[0]
			if err := knownProtocol(q.Protocol); err != nil {
				return err
			}
			if password {
				var err error
				if q.Password, err = readPassword(cmd, q.User); err != nil {
					return err
				}
			}
			if token != "" {
				var err error
				if q.Token, err = textfile.Secret(token); err != nil {
					return err
				}
			}
			return c.ask(cmd, func(ctx context.Context, client *admin.Client) error {
				t, err := admin.TryUser.Call(ctx, client, q)
				if err != nil {
					return err
				}
				if err := c.show(cmd, t, trialTable(t, password || token != "")); err != nil {
					return err
				}
				switch t.Verdict {
				case "yes":
					return nil
				case "no":
					return exitMayNot
				}
				return exitUnavailable
			})
		},
	}
	cmd.Flags().BoolVar(&password, "password", false, "also check the password, prompted for or read from standard input")
	cmd.Flags().StringVar(&token, "token", "", "check the OIDC token in this `file`")
	cmd.Flags().StringVar(&q.Protocol, "protocol", "imap", "the `protocol` of the login: imap, pop3, sieve, http or smtp")
	return cmd
}

func trialTable(t admin.UserTrial, password bool) output.Table {
	table := output.Table{Head: []string{"SOURCE", "SERVER", "TOOK", "ANSWER"}}
	decider := ""
	for _, a := range t.Answers {
		answer := a.Answer
		if decider != "" {
			answer += " (not queried at login: " + decider + " decides)"
		}
		if a.Decides {
			decider = a.Source
		}
		table.Row(a.Source, a.Server, fmt.Sprintf("%d ms", a.Took), answer)
	}
	table.Foot = joinLines(append([]string{verdict(t, password)}, t.Notes...)...)
	return table
}

// verdict is the last line: what all of it means.
func verdict(t admin.UserTrial, password bool) string {
	switch t.Verdict {
	case "no":
		return "may not log in: " + t.Reason
	case "unavailable":
		return "cannot log in now: " + t.Reason
	}
	text := "may log in as " + t.User
	if !password {
		text = "is known as " + t.User
	}
	var facts []string
	if len(t.Groups) > 0 {
		facts = append(facts, "groups "+strings.Join(t.Groups, ", "))
	}
	if t.Admin {
		facts = append(facts, "administrator")
	}
	if t.Proxy {
		facts = append(facts, "may act for others")
	}
	if t.Backend != "" {
		facts = append(facts, "mailbox "+t.Mailbox+" on "+t.Backend)
	} else {
		facts = append(facts, "no mailbox yet")
	}
	if t.Home != "" {
		facts = append(facts, "home says "+t.Home)
	}
	return text + ": " + strings.Join(facts, "; ")
}

func newUserFlushCache(c *ctl) *cobra.Command {
	var allNodes, allUsers bool
	cmd := &cobra.Command{
		Use: "flush-cache [NAME]", Short: "Clear a user's cached logins", Args: cobra.MaximumNArgs(1),
		Long: "The next login of the user queries the authentication source again.",
		Example: "  murderctl user flush-cache jane --all-nodes\n" +
			"  murderctl user flush-cache --all",
		RunE: func(cmd *cobra.Command, args []string) error {
			if allUsers == (len(args) == 1) {
				return usageError{errors.New("specify a user, or use --all")}
			}
			name := strings.Join(args, "")
			return c.ask(cmd, func(ctx context.Context, client *admin.Client) error {
				if _, err := admin.ForgetUser.Call(ctx, client, admin.ForgetRequest{User: name, AllNodes: allNodes}); err != nil {
					return err
				}
				c.done(cmd, "forgotten")
				return nil
			})
		},
	}
	cmd.Flags().BoolVar(&allUsers, "all", false, "clear the cache for all users")
	cmd.Flags().BoolVar(&allNodes, "all-nodes", false, "on every node, not only the connected one")
	return cmd
}
