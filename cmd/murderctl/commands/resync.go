package commands

import (
	"context"
	"fmt"
	"os/exec"
	"slices"
	"strings"
	"time"

	"github.com/spf13/cobra"

	"murder/cluster/admin"
	"murder/cluster/migration/cutover"
	"murder/cmd/murderctl/output"
)

// resyncResult is what came of one backend; resync -o json prints a list of them.
type resyncResult struct {
	Server  string  `json:"server"`
	Command string  `json:"command"`
	Seconds float64 `json:"seconds"`
	Error   string  `json:"error,omitempty"`
}

const defaultResync = `ssh {server} "su cyrus -s /bin/sh -c '/usr/sbin/ctl_mboxlist -m'"`

// wherever is defaultResync that finds the program where the distribution of the backend has it.
const wherever = `ssh {server} "su cyrus -s /bin/sh -c 'PATH=/usr/sbin:/usr/lib/cyrus/bin:/usr/lib/cyrus-imapd:/usr/libexec/cyrus-imapd:/usr/cyrus/bin:/bin ctl_mboxlist -m'"`

func newResync(c *ctl) *cobra.Command {
	cmd := &cobra.Command{
		Use: "resync {--all | BACKEND...}", Short: "Make backends report their mailboxes again",
		Long: "Runs \"ctl_mboxlist -m\" on each backend in turn, which updates the map from that backend's mailbox\n" +
			"list. If two backends claim a name, both keep their copy and \"murderctl doctor\" reports the\n" +
			"conflict. A failure on one backend does not stop the others.\n\n" +
			"Unless you set --exec, the command logs in with ssh and looks for ctl_mboxlist in /usr/sbin,\n" +
			"/usr/lib/cyrus/bin, /usr/lib/cyrus-imapd, /usr/libexec/cyrus-imapd, /usr/cyrus/bin and /bin.",
		Example: "  murderctl backend resync --all\n" +
			"  murderctl backend resync be1.example.org --exec 'ssh cyrus@{server} /usr/lib/cyrus/bin/ctl_mboxlist -m' --yes",
	}
	f := cmd.Flags()
	all := f.Bool("all", false, "all backends, except unknown servers that only the map names")
	line := f.String("exec", defaultResync, "shell `command` to run for each backend; {server} is replaced by its name")
	limit := f.Duration("server-timeout", time.Hour, "timeout for each backend")
	yes := yesFlag(cmd)
	cmd.RunE = func(cmd *cobra.Command, args []string) error {
		if *all == (len(args) > 0) {
			return usageError{fmt.Errorf("specify backends, or use --all")}
		}
		if *line == defaultResync {
			*line = wherever
		}
		servers := args
		if *all {
			if err := c.ask(cmd, func(ctx context.Context, client *admin.Client) (err error) {
				servers, err = backendNames(ctx, cmd, client)
				return err
			}); err != nil {
				return err
			}
		}
		for _, s := range servers {
			if !plainHost.MatchString(s) {
				return fmt.Errorf("server name %q is not safe to use in a command line", s)
			}
		}
		if err := c.ask(cmd, func(ctx context.Context, client *admin.Client) error {
			warning, err := cutover.MayPush(ctx, client)
			if warning != "" {
				cmd.PrintErrln("warning: " + warning)
			}
			return err
		}); err != nil {
			return err
		}
		plan := admin.Plan{Subject: strings.Join(args, " "),
			Summary: fmt.Sprintf("on %s (%s), one after the other: %s", admin.Count(len(servers), "backend"), strings.Join(servers, ", "), *line)}
		for _, s := range servers {
			plan.Changes = append(plan.Changes, admin.Change{Action: "run", Name: s, To: strings.ReplaceAll(*line, "{server}", s)})
		}
		if err := c.confirm(cmd, *yes, &plan, nil); err != nil {
			return err
		}
		t := output.Table{Head: []string{"SERVER", "SECONDS", "RESULT"}}
		results, failed := []resyncResult{}, 0
		for _, s := range servers {
			fmt.Fprintln(cmd.ErrOrStderr(), "resync of "+s)
			r := c.resync(cmd, s, strings.ReplaceAll(*line, "{server}", s), *limit)
			results = append(results, r)
			result := "done"
			if r.Error != "" {
				failed++
				result = r.Error
			}
			t.Row(s, r.Seconds, result)
			if cmd.Context().Err() != nil {
				break
			}
		}
		t.Foot = fmt.Sprintf("%d of %d backends are done", len(results)-failed, len(servers))
		if err := c.show(cmd, results, t); err != nil {
			return err
		}
		if failed > 0 || len(results) < len(servers) {
			return exitCode(1)
		}
		return nil
	}
	return cmd
}

// backendNames returns the servers on which a command may log in, and warns of the others.
func backendNames(ctx context.Context, cmd *cobra.Command, client *admin.Client) ([]string, error) {
	list, err := admin.ListBackends.Do(ctx, client)
	if err != nil {
		return nil, err
	}
	var names []string
	for _, b := range list.Backends {
		if b.Unknown {
			cmd.PrintErrf("warning: skipping the unknown server %q: %s\n", b.Server, admin.UnknownServerAdvice(b.Server))
			continue
		}
		names = append(names, b.Server)
	}
	if len(names) == 0 {
		return nil, &admin.Error{Message: "the map has no backends that are registered or configured", Hint: "specify them: murderctl backend resync BACKEND..."}
	}
	slices.Sort(names)
	return names, nil
}

// tail keeps the end of what a command says.
type tail []byte

const maxComplaint = 400 // octets

func (t *tail) Write(p []byte) (int, error) {
	*t = append(*t, p[max(0, len(p)-maxComplaint):]...)
	*t = slices.Delete(*t, 0, max(0, len(*t)-maxComplaint))
	return len(p), nil
}

// resync keeps the command line and its output out of the audit log: either may contain a password.
func (c *ctl) resync(cmd *cobra.Command, server, line string, limit time.Duration) resyncResult {
	r := resyncResult{Server: server, Command: line}
	var said tail
	err := c.audited(cmd, admin.Action{Subject: server, Event: "resynced"}, func() error {
		ctx, cancel := context.WithTimeout(cmd.Context(), limit)
		defer cancel()
		begun := time.Now()
		shell := exec.CommandContext(ctx, "/bin/sh", "-c", line)
		shell.Stdout, shell.Stderr = &said, &said
		shell.WaitDelay = time.Second // what it has started may hold the pipe
		err := shell.Run()
		r.Seconds = time.Since(begun).Round(time.Millisecond).Seconds()
		return err
	})
	if err != nil {
		r.Error = strings.TrimSpace(err.Error() + ": " + strings.TrimSpace(string(said)))
	}
	return r
}
