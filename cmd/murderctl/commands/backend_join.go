package commands

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/spf13/cobra"

	"murder/cluster/admin"
	"murder/cluster/backends/checkup"
	"murder/cluster/backends/enroll"
	"murder/cmd/murderctl/backendjoin"
	"murder/cmd/murderctl/output"
	"murder/internal/backendcheck"
	"murder/internal/mbox"
)

func newBackendToken(c *ctl) *cobra.Command {
	cmd := &cobra.Command{
		Use: "token NAME", Short: "Create the token with which a Cyrus server joins", Args: cobra.ExactArgs(1),
		Long: "NAME becomes the server's servername. The token works once, and gives its holder the passwords for all\n" +
			"mail. Run this on a coordinator. \"cluster token revoke\" revokes it.\n\n" +
			"To replace a lost server of a pair, give its name, and the surviving server as --replica-of.\n\n" +
			"If the server in --partner is in service, that flag means --replica-of. Otherwise NAME becomes the\n" +
			"backend, with replication turned on, so that Cyrus needs no restart when the partner joins.",
		Example: "  murderctl backend token be1.example.org\n" +
			"  murderctl backend token be1r.example.org --replica-of be1.example.org",
	}
	var req enroll.TokenRequest
	cmd.Flags().StringVar((*string)(&req.Primary), "replica-of", "", "make the server the replica of this `BACKEND`")
	cmd.Flags().StringVar((*string)(&req.Partner), "partner", "", "the other `BACKEND` of its pair, which need not have joined yet")
	cmd.MarkFlagsMutuallyExclusive("replica-of", "partner")
	cmd.Flags().StringVar(&req.Host, "host", "", "`address` at which other nodes reach it, if NAME does not resolve")
	cmd.Flags().StringVar(&req.Zone, "zone", "", "`name` of its room or data centre")
	cmd.Flags().DurationVar(&req.Lifetime, "lifetime", time.Hour, "time until the token expires")

	cmd.RunE = func(cmd *cobra.Command, args []string) error {
		req.Server = mbox.Server(args[0])
		return c.ask(cmd, func(ctx context.Context, client *admin.Client) error {
			token, err := enroll.CreateToken.Call(ctx, client, req)
			if err != nil {
				return err
			}
			if token.Warning != "" {
				cmd.PrintErrln("warning:", token.Warning)
			}
			if !output.Format(c.format).ForPeople() {
				return c.show(cmd, token, output.Table{Rows: [][]string{{token.Token}}})
			}

			cmd.PrintErrf("valid once, until %s; as root on %s: murderctl backend join TOKEN\n", token.Expires.Local().Format(time.DateTime), req.Server)
			cmd.Println(token.Token)
			return nil
		})
	}
	return cmd
}

func newBackendJoin(c *ctl) *cobra.Command {
	cmd := &cobra.Command{
		Use: "join [TOKEN]", Short: "Set up the Cyrus server on this host as a backend or replica", Args: cobra.MaximumNArgs(1),
		Long: "Run this as root, with a token from \"backend token\". It sets up the agent, the logins, the certificate,\n" +
			"imapd.conf and cyrus.conf, restarts Cyrus, and runs \"backend check\". Mail and your own options stay.\n" +
			"The old files are kept, and restored if Cyrus does not start. It is safe to repeat.\n\n" +
			"On a server that has joined, it needs no token. If that server has a new replica, it turns on\n" +
			"replication and copies the existing mail.",
		Example: "  murderctl backend join murder-join-eyJj... --smtp-host smtp.example.org\n" +
			"  murderctl backend join --yes",
	}
	var o backendjoin.Options
	flags := cmd.Flags()
	yes := flags.Bool("yes", false, "apply the changes; otherwise they are only shown")
	check := flags.Bool("check", false, checkUsage)
	tokenFile := flags.String("token-file", "", "read TOKEN from this `file`, or - for standard input, to keep it out of the process list")
	flags.BoolVar(&o.Print, "print", false, "register the server, but print the files and commands, with their passwords, instead of applying them")
	flags.BoolVar(&o.MailLost, "mail-lost", false, "join an empty host under the name of a backend with mailboxes, or of its replica, in order to restore them from a backup")
	flags.StringVar(&o.SMTPHost, "smtp-host", "", "`host[:port]` of the MTA that sends Sieve's redirects and replies; default: a new replica uses its backend's, others their own sendmail")
	flags.StringVar(&o.MaxChild, "maxchild", "", "`number` of IMAP processes that Cyrus may run, or auto to raise it to what this host can carry; default: sized at the first join, then kept")
	flags.StringVar(&o.ImapdConf, "imapd-conf", "/etc/imapd.conf", "`path` of imapd.conf")
	flags.StringVar(&o.CyrusConf, "cyrus-conf", "/etc/cyrus.conf", "`path` of cyrus.conf")
	flags.StringVar(&o.Unit, "unit", "cyrus-imapd", "`name` of Cyrus's systemd unit")
	flags.DurationVar(&o.StartTimeout, "start-timeout", 5*time.Minute, "`time` that Cyrus and the agent may each take to start")

	cmd.RunE = func(cmd *cobra.Command, args []string) (err error) {
		if len(args) > 0 || *tokenFile != "" {
			o.Token = new("")
			if *o.Token, err = readToken(cmd, *tokenFile, args); err != nil {
				return err
			}
		}
		if o.Agent, err = c.client(); err != nil {
			return usageError{err}
		}
		defer o.Agent.Close()

		o.Progress = cmd.ErrOrStderr()
		o.AwaitAgent = func(ctx context.Context) error { return await(ctx, o.Agent, []string{"leader", "ready"}) }
		if *check {
			return c.checkJoin(cmd, o)
		}
		return c.joinBackend(cmd, o, *yes)
	}
	return cmd
}

func (c *ctl) checkJoin(cmd *cobra.Command, o backendjoin.Options) error {
	j, err := backendjoin.Prepare(cmd.Context(), o)
	if errors.Is(err, backendjoin.ErrNotJoined) {
		return c.showChange(cmd, admin.ChangeCheck{Changed: true, NeedsToken: true})
	}
	if err != nil {
		return err
	}
	defer j.Close()

	plan := j.Plan()
	cmd.PrintErrln(plan.Summary)
	return c.showChange(cmd, admin.ChangeCheck{Changed: len(plan.Changes) > 0})
}

// joinResult is the JSON output of a join that has run, or had nothing to do.
type joinResult struct {
	checkup.CheckReport
	Changed bool           `json:"changed"`
	Steps   []admin.Change `json:"steps"` // as in the plan
}

func (c *ctl) joinBackend(cmd *cobra.Command, o backendjoin.Options, yes bool) error {
	j, err := backendjoin.Prepare(cmd.Context(), o)
	if err != nil {
		return err
	}
	defer j.Close()

	plan := j.Plan()
	cmd.PrintErrln(plan.Summary)
	if !yes && len(plan.Changes) > 0 {
		return c.printPlan(cmd, plan, nil, errNotConfirmed)
	}
	if o.Print {
		return c.printSetup(cmd, j)
	}
	if err := j.Apply(cmd.Context()); err != nil {
		return err
	}

	site := j.Site
	result := joinResult{Changed: len(plan.Changes) > 0, Steps: append([]admin.Change{}, plan.Changes...)}
	if site.Fenced {
		cmd.PrintErrf("%s is set up, but stays fenced after its failover.\n"+
			"next: on a coordinator, murderctl backend return %s --rejoin makes it its successor's replica, or --discard an empty backend\n",
			site.Cyrus.Name, admin.ShellWord(site.Cyrus.Name))
		result.Backends = []checkup.CheckedBackend{}
		return c.show(cmd, result, output.Table{})
	}
	result.CheckReport, err = c.checkBackends(cmd, site.Cyrus.Name)
	if err != nil {
		return fmt.Errorf("the server has joined, but murderctl backend check failed: %w", err)
	}
	if j.AwaitsRestore() {
		skipLostMail(&result.Backends[0])
		defer cmd.PrintErrln("next: " + strings.Join(j.StepsToRestore(), "\n      "))
	} else if j.AwaitsCopy() {
		skipReplication(&result.Backends[0])
		next := fmt.Sprintf("on %s, run murderctl backend join --yes. Until then, this replica lacks its mail", site.Primary)
		if len(site.Partitions) == 0 { // there is no mail to copy
			next = fmt.Sprintf("unless %s has joined with --partner, run murderctl backend join --yes there, to turn on replication", site.Primary)
		}
		if site.Synchronous {
			next = "the cluster copies the mail automatically. Repeat murderctl backend replica list until the pair is protected"
		}
		defer cmd.PrintErrln("next: " + next)
	}
	if err := verifyJoin(cmd.Context(), j, &result.Backends[0]); err != nil {
		return fmt.Errorf("the server has joined, but its state is unknown: %w", err)
	}
	table, verdict := c.formatChecks(cmd, result.CheckReport)
	return cmp.Or(c.show(cmd, result, table), verdict)
}

// verifyJoin adds the host's problems to a check. It drops the optional hardening that every standard setup is offered.
func verifyJoin(ctx context.Context, j *backendjoin.Join, b *checkup.CheckedBackend) error {
	if b.Privileges == backendcheck.ProxyToAdmin {
		b.Results = slices.DeleteFunc(b.Results, func(r backendcheck.Result) bool { return r.Check == "privileges" })
	}

	problems, err := j.Verify(ctx, b.Problems == 0)
	for _, problem := range problems {
		b.Results = append(b.Results, backendcheck.Result{Check: "join", Status: backendcheck.Problem, Detail: problem})
	}
	b.Problems += len(problems)
	return err
}

// skipReplication replaces the results that cannot be good before a new replica's backend has been set up too.
func skipReplication(b *checkup.CheckedBackend) {
	b.Results = slices.DeleteFunc(b.Results, func(r backendcheck.Result) bool {
		return strings.HasPrefix(r.Check, "replication") || r.Check == "spool" && r.Status == backendcheck.Skipped
	})
	b.Results = append(b.Results, backendcheck.Result{Check: "replication", Status: backendcheck.Skipped, Detail: "the first copy has not been made"})

	b.Problems = 0
	for _, r := range b.Results {
		if r.Status == backendcheck.Problem {
			b.Problems++
		}
	}
}

// skipLostMail replaces the problems that only the restore solves. Their advice would send the users to an empty replica.
func skipLostMail(b *checkup.CheckedBackend) {
	for i, r := range b.Results {
		if r.Status == backendcheck.Problem && slices.Contains([]string{"spool", "map", "replication", "replication-copy"}, r.Check) {
			b.Results[i] = backendcheck.Result{Check: r.Check, Status: backendcheck.Skipped, Detail: "the mail has not been restored yet"}
			b.Problems--
		}
	}
}

func (c *ctl) printSetup(cmd *cobra.Command, j *backendjoin.Join) error {
	setup, err := j.Export(cmd.Context())
	if err != nil {
		return err
	}
	if output.Format(c.format) == output.JSONFormat {
		return c.show(cmd, setup, output.Table{})
	}

	for _, f := range setup.Files {
		cmd.Printf("==> %s (mode %s, group %s) <==\n%s\n", f.Path, cmp.Or(f.Mode, "unchanged"), cmp.Or(f.Group, "unchanged"), f.Content)
	}
	cmd.Printf("==> commands <==\n%s\n", strings.Join(setup.Commands, "\n"))
	return nil
}
