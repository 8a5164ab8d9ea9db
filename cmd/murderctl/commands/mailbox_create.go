package commands

import (
	"cmp"
	"errors"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/spf13/cobra"

	"murder/cluster/admin"
	"murder/cluster/mailboxes/provision"
	"murder/internal/mbox"
	"murder/internal/userlist"
)

const (
	provisionHelp  = "Run this on a coordinator that has move.authname."
	sharedHelp     = "NAME is a shared mailbox, not a user"
	reuseNameHelp  = "give an earlier user's name to another person, and remove the rights that it has left"
	sameUserHelp   = "only the inbox is being replaced: NAME keeps its rights on other mailboxes"
	maxNamesListed = 20
)

func newMailboxCreate(c *ctl) *cobra.Command {
	var defaults provision.CreateRequest
	var list provision.CreateList
	cmd := &cobra.Command{
		Use: "create {NAME... | --file FILE}", Short: "Create users or shared mailboxes",
		Long: "NAME is a login name, a folder such as user/jane/Archive or, with --shared, a shared mailbox. The\n" +
			"frontends' placement rules choose the backend. This creates no account or password.\n\n" +
			"A file has one name per line, or the columns user, quota and backend. It is checked first, shown\n" +
			"as a plan, and needs --yes. " + provisionHelp,
		Example: "  murderctl mailbox create jane --quota 2G\n" +
			"  murderctl mailbox create --shared sales\n" +
			"  murderctl mailbox create --file staff.csv --quota 1G --yes",
	}
	f := cmd.Flags()
	f.StringVar(&defaults.Quota, "quota", "", "storage limit, a `size` such as 500M or 2G, or none (default: the backend's autocreate_quota)")
	f.StringVar(&defaults.Backend, "backend", "", "create it on this `backend`, whatever the placement rules say")
	f.BoolVar(&defaults.Shared, "shared", false, sharedHelp)
	f.BoolVar(&defaults.ReuseName, "reuse-name", false, reuseNameHelp)
	f.BoolVar(&defaults.SameUser, "same-user", false, sameUserHelp)
	cmd.MarkFlagsMutuallyExclusive("reuse-name", "same-user")
	f.BoolVar(&list.SkipExisting, "skip-existing", false, "leave existing names unchanged, and create the others")
	file, yes := listFlag(cmd), yesFlag(cmd)

	cmd.RunE = func(cmd *cobra.Command, args []string) error {
		if _, err := provision.ParseLimit(defaults.Quota); f.Changed("quota") && err != nil {
			return usageError{err}
		}
		input, err := readList(cmd, *file, args, userlist.Quota, userlist.Backend)
		if err != nil {
			return err
		}
		for _, row := range input.Rows {
			if input.OnlyUsers && !defaults.Shared {
				row.Name = "user/" + row.Name
			}
			m := defaults
			m.Name, m.Line, m.Quota, m.Backend = row.Name, row.Line, cmp.Or(row.Quota, m.Quota), cmp.Or(row.Backend, m.Backend)
			list.Mailboxes = append(list.Mailboxes, m)
		}

		plan, err := post(c, cmd, provision.PlanCreate, list)
		if err != nil {
			return listRefused(*file, err)
		}
		if *file != "" && len(plan.Mailboxes) > 0 {
			if err := c.confirm(cmd, *yes, describeCreation(*file, plan), plan); err != nil {
				return err
			}
			plan.Notes = nil // they have been shown
		}
		return c.createAll(cmd, plan)
	}
	return cmd
}

// describeCreation leaves the backends out of the plan's steps, because a placement policy need not choose the same twice.
func describeCreation(file string, p provision.CreatePlan) *admin.Plan {
	plan := &admin.Plan{Subject: file}
	var lines []string
	for _, m := range p.Mailboxes {
		quota := "default quota"
		if limit, err := provision.ParseLimit(m.Quota); err == nil {
			quota = "quota " + provision.FormatKiB(limit)
		}
		plan.Changes = append(plan.Changes, admin.Change{Action: "create", Name: m.Name, To: quota})
		lines = append(lines, fmt.Sprintf("create %s on %s, %s", m.Name, m.Backend, quota))
	}
	plan.Summary = strings.Join(slices.Concat(firstLines(lines), p.Notes), "\n")
	return plan
}

func firstLines(lines []string) []string {
	if len(lines) <= maxNamesListed {
		return lines
	}
	return append(lines[:maxNamesListed:maxNamesListed], fmt.Sprintf("and %d more; -o json lists all", len(lines)-maxNamesListed))
}

// createAll stops at the first failure, and prints what it has created until then. A list waits for each replica once.
func (c *ctl) createAll(cmd *cobra.Command, plan provision.CreatePlan) error {
	created, reported := []provision.QuotaReport{}, time.Now()
	for i, m := range plan.Mailboxes {
		m.NoWait = len(plan.Mailboxes) > 1 && slices.Contains(plan.Synchronous, mbox.Server(m.Backend))
		report, err := post(c, cmd, provision.Create, m)
		if err != nil && i == 0 {
			return err
		}
		if err != nil {
			c.planDone(cmd) // the rest is another plan
			err = fmt.Errorf("stopped after %d of %d; to continue, repeat the command with --skip-existing: %w", i, len(plan.Mailboxes), err)
			return errors.Join(err, c.awaitCreated(cmd, plan), c.show(cmd, created, quotaTable(created...)))
		}

		created, plan.Notes = append(created, report), append(plan.Notes, report.Notes...)
		if time.Since(reported) > 2*time.Second {
			cmd.PrintErrf("created %d of %d\n", len(created), len(plan.Mailboxes))
			reported = time.Now()
		}
	}

	if err := c.awaitCreated(cmd, plan); err != nil {
		c.planDone(cmd)
		return fmt.Errorf("%w; after any failover, repeat the command with --skip-existing, and check the quotas", err)
	}

	defer printRemarks(cmd, firstLines(slices.Compact(plan.Notes)))
	t := quotaTable(created...)
	t.Head[0] = "CREATED"
	return c.show(cmd, created, t)
}

func (c *ctl) awaitCreated(cmd *cobra.Command, plan provision.CreatePlan) (err error) {
	if len(plan.Mailboxes) > 1 && len(plan.Synchronous) > 0 {
		_, err = post(c, cmd, provision.AwaitCreated, provision.AwaitRequest{Backends: plan.Synchronous})
	}
	return err
}

func printRemarks(cmd *cobra.Command, notes []string) {
	for _, note := range notes {
		cmd.PrintErrln(note)
	}
}
