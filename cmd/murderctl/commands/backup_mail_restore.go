package commands

import (
	"context"
	"errors"
	"fmt"
	"io"
	"strings"
	"sync"
	"time"

	"github.com/spf13/cobra"

	"murder/cluster/admin"
	"murder/cluster/backup/mailrestore"
	"murder/cmd/murderctl/output"
	"murder/internal/sleep"
	"murder/internal/spool"
)

func newMailRestore(c *ctl) *cobra.Command {
	var req mailrestore.Request
	cmd := &cobra.Command{
		Use: "restore {NAME | --backend BACKEND --to BACKEND | --map}", Short: "Restore mail from a backup", Args: cobra.MaximumNArgs(1),
		Long: "NAME is a user, a folder or a shared mailbox. An account that exists gets the messages that it has in\n" +
			"no folder, with their flags and dates. One that is gone or missing is recreated, and so are all\n" +
			"accounts of a lost backend. The restore stops if you interrupt it, and continues if you repeat it.\n" +
			"Run it on a coordinator. Exits with 1 if something could not be restored, and lists it.\n\n" +
			"--map gives a new cluster the map of the newest backup, after the loss of every host.",
		Example: "  murderctl backup mail restore jane\n" +
			"  murderctl backup mail restore user.jane.Archive --at 2026-03-01 --yes\n" +
			"  murderctl backup mail restore jane --message-id '<1234@example.com>' --yes\n" +
			"  murderctl backup mail restore --backend be1 --to be3 --yes",
	}
	flags := cmd.Flags()
	flags.Var(untilFlag{timeFlag{&req.At}}, "at", "use the last backup up to the end of this `time`: 7d, 2026-03-01 or \"2026-03-01 14:30\" (default: the newest)")
	flags.BoolVar(&req.Only, "only", false, "only this folder, or a user's inbox, without the folders below it")
	flags.BoolVar(&req.Expunged, "expunged", false, "also the messages and folders that were deleted, but not yet purged, at the time of the backup")
	flags.StringVar(&req.MessageID, "message-id", "", "only the message with this `ID`, from the newest backup that has it")
	flags.StringVar(&req.Into, "into", "", "restore into this `folder`, which may be another user's")
	flags.StringVar(&req.Backend, "backend", "", "restore all accounts of this lost `backend`")
	flags.StringVar(&req.To, "to", "", "the `backend` for recreated accounts; it may be the lost one, reinstalled")
	onlyMap := flags.Bool("map", false, "restore the map instead, from --repository")
	direct, yes := addRepositoryFlags(cmd), yesFlag(cmd)

	cmd.RunE = func(cmd *cobra.Command, args []string) error {
		switch req.Name = optionalArg(args); {
		case *onlyMap && direct.given() && req == mailrestore.Request{}:
			return c.restoreSavedMap(cmd, direct, *yes)
		case *onlyMap || direct.given():
			return usageError{errors.New("--map and --repository need each other, and take no name or selection")}
		case (req.Name == "") == (req.Backend == ""):
			return usageError{errors.New("give either NAME or --backend")}
		}
		return c.restoreMail(cmd, req, *yes)
	}
	return cmd
}

func (c *ctl) restoreSavedMap(cmd *cobra.Command, direct *repositoryFlags, yes bool) error {
	repo, err := direct.open(cmd.Context())
	if err != nil {
		return err
	}
	run, err := repo.Latest(cmd.Context(), time.Now())
	if err != nil {
		return err
	}
	file, err := repo.OpenMap(cmd.Context(), run.Time)
	if err != nil {
		return err
	}
	defer file.Close()

	var saved spool.Buffer
	defer saved.Close()
	if _, err := io.Copy(&saved, file); err != nil {
		return err
	}
	cmd.PrintErrf("The map is from the backup of %s.\n", localTime(run.Time))
	return c.restoreMap(cmd, &saved, yes)
}

func (c *ctl) restoreMail(cmd *cobra.Command, req mailrestore.Request, yes bool) error {
	report, err := c.callMailRestore(cmd, req)
	if err != nil {
		return err
	}

	plan := mailRestorePlan(req, report)
	switch {
	case report.Obstacle != "":
		cmd.PrintErrln(plan.Summary)
		return errors.New("nothing was done: " + report.Obstacle)
	case !yes && report.Accounts+len(report.Folders) == 0: // with --yes, an interrupted restore still has to reach the replica
		cmd.PrintErrln(plan.Summary)
		return c.show(cmd, report, output.Table{})
	}
	if err := c.confirm(cmd, yes, &plan, report); err != nil {
		return err
	}

	req.Apply, req.Fingerprint = true, report.Fingerprint
	stop := c.showRestoreProgress(cmd, report)
	report, err = c.callMailRestore(cmd, req)
	if stop(); err != nil {
		return err
	}

	var lines []string
	for _, note := range report.Notes {
		if note = admin.Printable(note); !strings.Contains(plan.Summary, note) {
			lines = append(lines, note)
		}
	}
	lines = append(lines, fmt.Sprintf("restored %s on %s", describeRestored(report.Progress), report.Server))
	errs := []error{c.show(cmd, report, output.Table{Foot: strings.Join(lines, "\n")})}
	for _, failure := range report.Failures {
		errs = append(errs, errors.New("not restored: "+admin.Printable(failure)))
	}
	return errors.Join(errs...)
}

func (c *ctl) callMailRestore(cmd *cobra.Command, req mailrestore.Request) (report mailrestore.Report, err error) {
	progress := cmd
	if req.Apply { // which has better lines than "still working"
		progress = new(cobra.Command)
		progress.SetContext(cmd.Context())
		progress.SetErr(io.Discard)
	}
	err = c.stream(progress, c.timeout, func(ctx context.Context, client *admin.Client, _ func()) error {
		report, err = mailrestore.Restore.Call(ctx, client, req)
		return err
	})
	return report, err
}

func (c *ctl) showRestoreProgress(cmd *cobra.Command, plan mailrestore.Report) (stop func()) {
	ctx, cancel := context.WithCancel(cmd.Context())
	var wg sync.WaitGroup
	wg.Go(func() {
		for pause := 2 * time.Second; sleep.For(ctx, pause); pause = 10 * time.Second {
			_ = c.ask(cmd, func(ctx context.Context, client *admin.Client) error { // the restore reports its own failure
				done, err := mailrestore.GetProgress.At(plan.Fingerprint).Do(ctx, client)
				if err == nil {
					cmd.PrintErrf("so far %s, of %s\n", describeRestored(done), describeRestored(plan.Progress))
				}
				return err
			})
		}
	})
	return func() {
		cancel()
		wg.Wait()
	}
}

func describeRestored(p mailrestore.Progress) string {
	text := fmt.Sprintf("%s (%s)", admin.Count(p.Messages, "message"), byteSize(p.Bytes))
	if p.Accounts > 0 {
		return admin.Count(p.Accounts, "account") + " with " + text
	}
	return text
}

// mailRestorePlan has no counts in its digest, so that --yes continues an interrupted restore.
func mailRestorePlan(req mailrestore.Request, r mailrestore.Report) admin.Plan {
	lines := []string{fmt.Sprintf("The backup is from %s, on %s.", localTime(r.Saved), r.Node)}
	switch {
	case r.Accounts > 0:
		lines = append(lines, fmt.Sprintf("%s gets %s. Mail for each account is deferred until it is complete.", r.Server, describeRestored(r.Progress)))
	case req.Backend != "":
		lines = append(lines, req.Backend+" has no account left to restore.")
	case len(r.Folders) == 0:
		lines = append(lines, fmt.Sprintf("%s lacks nothing of it. For mail that was deleted earlier, use --expunged or --at.", r.Name))
	}
	for _, f := range r.Folders {
		switch mail := describeRestored(mailrestore.Progress{Messages: f.Messages, Bytes: f.Bytes}); {
		case r.Accounts > 0:
		case f.Created:
			lines = append(lines, fmt.Sprintf("%s is created with %s", f.Name, mail))
		default:
			lines = append(lines, fmt.Sprintf("%s gets back %s", f.Name, mail))
		}
	}

	lines = append(lines, r.Notes...)
	for i, line := range lines {
		lines[i] = admin.Printable(line)
	}
	return admin.Plan{Subject: req.Name + req.Backend, Fingerprint: r.Fingerprint, Summary: strings.Join(lines, "\n")}
}
