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
	"golang.org/x/sync/errgroup"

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

	concurrentCreates = 8
	// maxUnreplicated is how far a list may run ahead of a synchronous replica. A long backlog would make barriers late.
	maxUnreplicated = 100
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

// createAll stops at the first failure, and prints what it has created until then.
func (c *ctl) createAll(cmd *cobra.Command, plan provision.CreatePlan) error {
	for i, m := range plan.Mailboxes {
		plan.Mailboxes[i].NoWait = len(plan.Mailboxes) > 1 && slices.Contains(plan.Synchronous, mbox.Server(m.Backend))
	}

	created, reported, awaited := []provision.QuotaReport{}, time.Now(), 0
	for total := len(plan.Mailboxes); len(created) < total; {
		reports, err := c.createGroup(cmd, nextGroup(plan.Mailboxes, len(created), awaited+maxUnreplicated))
		created = append(created, reports...)
		if err != nil && len(created) == 0 {
			return err
		}
		if err != nil {
			c.planDone(cmd) // the rest is another plan
			err = fmt.Errorf("stopped after %d of %d; to continue, repeat the command with --skip-existing: %w", len(created), total, err)
			return errors.Join(err, c.awaitCreated(cmd, plan), c.show(cmd, created, quotaTable(created...)))
		}

		if len(created) == min(awaited+maxUnreplicated, total) {
			awaited = len(created)
			if err := c.awaitCreated(cmd, plan); err != nil {
				c.planDone(cmd)
				err = fmt.Errorf("stopped after %d of %d; repeat the command with --skip-existing, and after a failover check the quotas: %w", len(created), total, err)
				return errors.Join(err, c.show(cmd, created, quotaTable(created...)))
			}
		}
		if time.Since(reported) > 2*time.Second {
			cmd.PrintErrf("created %d of %d\n", len(created), total)
			reported = time.Now()
		}
	}

	for _, report := range created {
		plan.Notes = append(plan.Notes, report.Notes...)
	}
	defer printRemarks(cmd, firstLines(slices.Compact(plan.Notes)))
	t := quotaTable(created...)
	t.Head[0] = "CREATED"
	return c.show(cmd, created, t)
}

// nextGroup returns the requests from start on, and before limit, that may run concurrently. Only inboxes may, because
// other mailboxes need their parents. The first request runs alone, so that a general problem is reported once.
func nextGroup(list []provision.CreateRequest, start, limit int) []provision.CreateRequest {
	isInbox := func(i int) bool { return mbox.Name(list[i].Name).IsInbox() }
	end := start + 1
	for start > 0 && end < min(limit, len(list)) && isInbox(start) && isInbox(end) {
		end++
	}
	return list[start:end]
}

// createGroup returns the reports in the order of the requests. After a failure it only waits for those that are running.
func (c *ctl) createGroup(cmd *cobra.Command, group []provision.CreateRequest) ([]provision.QuotaReport, error) {
	reports, errs := make([]provision.QuotaReport, len(group)), make([]error, len(group))
	running, failed := errgroup.WithContext(context.Background())
	running.SetLimit(concurrentCreates)
	for i, m := range group {
		running.Go(func() error {
			if failed.Err() == nil {
				reports[i], errs[i] = post(c, cmd, provision.Create, m)
			}
			return errs[i]
		})
	}
	_ = running.Wait() // errs has all

	return slices.DeleteFunc(reports, func(r provision.QuotaReport) bool { return r.Name == "" }), errors.Join(errs...)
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
