package commands

import (
	"context"
	"errors"
	"fmt"
	"io"
	"strings"
	"time"

	"github.com/spf13/cobra"

	"murder/cluster/admin"
	"murder/cluster/backup/mailrestore"
	"murder/cmd/murderctl/output"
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
		case *onlyMap && direct.given() && req == mailrestore.Request{At: req.At}:
			return c.restoreSavedMap(cmd, direct, req.At, *yes)
		case *onlyMap || direct.given():
			return usageError{errors.New("--map and --repository need each other, and take no other selection than --at")}
		case (req.Name == "") == (req.Backend == ""):
			return usageError{errors.New("give either NAME or --backend")}
		}
		return c.restoreMail(cmd, req, *yes)
	}
	return cmd
}

func (c *ctl) restoreSavedMap(cmd *cobra.Command, direct *repositoryFlags, at time.Time, yes bool) error {
	repo, err := direct.open(cmd.Context())
	if err != nil {
		return err
	}
	run, err := mailrestore.ReadableRun(cmd.Context(), repo, at, func(format string, args ...any) { cmd.PrintErrf(format+"\n", args...) })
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
	var report mailrestore.Report
	call := func(ctx context.Context, client *admin.Client, _ func()) (err error) {
		report, err = mailrestore.Restore.Call(ctx, client, req)
		return err
	}
	if err := c.stream(cmd, c.timeout, call); err != nil {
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
	planned := report
	if err := c.streamWithProgress(cmd, c.timeout, func() { c.showRestoreProgress(cmd, planned) }, call); err != nil {
		return err
	}

	// The notes of the plan are repeated, because that has long scrolled away, and scripts may keep only this.
	result := printableLines(append(report.Notes, fmt.Sprintf("restored %s on %s", describeRestored(report.Progress), report.Server)))
	if report.Accounts > 0 {
		result = joinLines(result, retryDeferred)
	}
	errs := []error{c.show(cmd, report, output.Table{Foot: result})}
	for _, failure := range report.Failures {
		errs = append(errs, errors.New("not restored: "+admin.Printable(failure)))
	}
	return errors.Join(errs...)
}

func (c *ctl) showRestoreProgress(cmd *cobra.Command, plan mailrestore.Report) {
	_ = c.ask(cmd, func(ctx context.Context, client *admin.Client) error { // the restore reports its own failure
		done, err := mailrestore.GetProgress.At(plan.Fingerprint).Do(ctx, client)
		if err == nil {
			cmd.PrintErrf("so far %s, of %s\n", describeRestored(done), describeRestored(plan.Progress))
		}
		return err
	})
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
		lines = append(lines, fmt.Sprintf("%s gets no mail from it. For mail that was deleted earlier, use --expunged or --at.", r.Name))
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
	return admin.Plan{Subject: req.Name + req.Backend, Fingerprint: r.Fingerprint, Summary: printableLines(append(lines, r.Notes...))}
}

func printableLines(lines []string) (text string) {
	for _, line := range lines {
		text += admin.Printable(line) + "\n"
	}
	return strings.TrimSpace(text)
}
