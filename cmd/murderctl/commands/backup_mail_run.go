package commands

import (
	"context"
	"errors"
	"fmt"
	"net/http"
	"slices"
	"strings"
	"time"

	"github.com/spf13/cobra"

	"murder/cluster/admin"
	"murder/cluster/backup/mailbackup"
	"murder/cmd/murderctl/output"
	"murder/internal/sleep"
)

func newMailRun(c *ctl) *cobra.Command {
	cmd := &cobra.Command{
		Use: "run [NAME | --backend BACKEND]", Short: "Back up the mail now", Args: cobra.MaximumNArgs(1),
		Long: "Saves what has changed in all accounts, in one user or shared mailbox, or on one backend. The run\n" +
			"continues if you interrupt the command. Exits with 1 if some mail could not be read, and lists it.",
		Example: "  murderctl backup mail run\n" +
			"  murderctl backup mail run jane\n" +
			"  murderctl backup mail run --backend be1",
	}
	backend := cmd.Flags().String("backend", "", "back up only this `backend`")
	cmd.RunE = func(cmd *cobra.Command, args []string) error {
		if len(args) > 0 && *backend != "" {
			return usageError{errors.New("give either NAME or --backend")}
		}
		tasks, err := c.awaitMailTasks(cmd, mailbackup.StartRun, mailbackup.Request{Name: optionalArg(args), Backend: *backend})
		if err != nil {
			return err
		}
		return c.showMailTasks(cmd, tasks, func(t mailbackup.Task) string {
			return fmt.Sprintf("%s, %s changed, %s fetched (%s), %d incomplete", admin.Count(t.Accounts, "account"),
				admin.Count(t.Listed, "folder"), admin.Count(t.Fetched, "message"), byteSize(uint64(t.Bytes)), t.ProblemCount)
		})
	}
	return cmd
}

func newMailVerify(c *ctl) *cobra.Command {
	cmd := &cobra.Command{
		Use: "verify [NAME | --all]", Short: "Read mail backups back, and check every message", Args: cobra.MaximumNArgs(1),
		Long: "Verifies the newest run, all backups of one user or shared mailbox, or all kept runs. It lists the\n" +
			"accounts with corrupt or absent objects, and then exits with 1. The next run stores their mail again, if\n" +
			"the backend still has it. With --repository nothing is written, so no repair follows.",
		Example: "  murderctl backup mail verify\n" +
			"  murderctl backup mail verify jane\n" +
			"  murderctl backup mail verify --all --repository /mnt/backup --key-file backup.key",
	}
	all, direct := cmd.Flags().Bool("all", false, "verify every kept run"), addRepositoryFlags(cmd)
	cmd.RunE = func(cmd *cobra.Command, args []string) (err error) {
		req := mailbackup.Request{Name: optionalArg(args), All: *all}
		var tasks []mailbackup.Task
		switch {
		case req.Name != "" && req.All:
			return usageError{errors.New("give either NAME or --all")}
		case direct.given():
			tasks, err = verifyDirectly(cmd, direct, req)
		default:
			tasks, err = c.awaitMailTasks(cmd, mailbackup.StartVerify, req)
		}
		if err != nil {
			return err
		}

		err = c.showMailTasks(cmd, tasks, func(t mailbackup.Task) string {
			return fmt.Sprintf("verified %s, found %s", admin.Count(t.Done, "backup"), admin.Count(t.ProblemCount, "fault"))
		})
		if err == nil && !slices.ContainsFunc(tasks, func(t mailbackup.Task) bool { return t.Done > 0 }) {
			return errors.New("there is no such backup: murderctl backup mail list shows the runs")
		}
		return err
	}
	return cmd
}

func verifyDirectly(cmd *cobra.Command, direct *repositoryFlags, req mailbackup.Request) ([]mailbackup.Task, error) {
	repo, err := direct.open(cmd.Context())
	if err != nil {
		return nil, err
	}

	task, report := mailbackup.Task{Node: repo.Node}, mailProgress(cmd)
	_, err = mailbackup.Verify(cmd.Context(), repo, anyNamespace, req, func(change func(*mailbackup.Task)) {
		change(&task)
		report(task)
	})
	task.Finished = true
	return []mailbackup.Task{task}, err
}

// mailProgress returns a function that prints a line now and then.
func mailProgress(cmd *cobra.Command) func(mailbackup.Task) {
	next := time.Now().Add(2 * time.Second)
	return func(t mailbackup.Task) {
		if !t.Finished && time.Now().After(next) {
			next = time.Now().Add(10 * time.Second)
			cmd.PrintErrf("%s: %s\n", t.Node, t.Progress())
		}
	}
}

// awaitMailTasks starts a task on the backup nodes, and returns when all have finished.
func (c *ctl) awaitMailTasks(cmd *cobra.Command, start admin.Endpoint[mailbackup.Request, []mailbackup.Task], req mailbackup.Request) (tasks []mailbackup.Task, err error) {
	err = c.ask(cmd, func(ctx context.Context, client *admin.Client) (err error) {
		tasks, err = start.Call(ctx, client, req)
		return err
	})

	for i := range tasks {
		c.awaitMailTask(cmd, &tasks[i])
	}
	if len(tasks) > 0 && cmd.Context().Err() != nil {
		return nil, errors.New("interrupted; the work continues, and murderctl status shows its progress")
	}
	return tasks, err
}

// awaitMailTask outlasts a restart of a coordinator that only forwards.
func (c *ctl) awaitMailTask(cmd *cobra.Command, t *mailbackup.Task) {
	const patience = time.Minute
	answered, report := time.Now(), mailProgress(cmd)
	for !t.Finished && cmd.Context().Err() == nil {
		err := c.ask(cmd, func(ctx context.Context, client *admin.Client) error {
			current, err := mailbackup.GetTask.At(t.Node).At(t.ID).Do(ctx, client) // the node waits for the end
			if err == nil {
				*t, answered = current, time.Now()
				report(current)
			}
			return err
		})

		switch refusal, refused := errors.AsType[*admin.Error](err); {
		case err == nil:
		case refused && refusal.Code == http.StatusConflict, time.Since(answered) > patience:
			t.Finished, t.Error = true, err.Error()
		default:
			sleep.For(cmd.Context(), time.Second)
		}
	}
}

// showMailTasks fails if a task has failed, or has found a problem.
func (c *ctl) showMailTasks(cmd *cobra.Command, tasks []mailbackup.Task, summary func(mailbackup.Task) string) error {
	var t output.Table
	var failures []error
	for _, task := range tasks {
		for _, p := range task.Problems {
			t.Head = []string{"NAME", "PROBLEM"}
			t.Row(p.Name, p.Detail)
		}
		if task.Error != "" {
			failures = append(failures, fmt.Errorf("%s: %s", task.Node, task.Error))
		} else {
			t.Foot += task.Node + ": " + summary(task) + "\n"
		}
	}

	t.Foot = strings.TrimSpace(t.Foot)
	if err := errors.Join(append(failures, c.show(cmd, tasks, t))...); err != nil || len(t.Rows) == 0 {
		return err
	}
	return exitCode(1)
}
