// Package commands is murderctl.
package commands

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"net"
	"os"
	"os/signal"
	"runtime"
	"strings"
	"syscall"
	"time"

	"github.com/spf13/cobra"

	"murder/cluster/admin"
	"murder/cmd/murderctl/output"
	"murder/internal/clidoc"
	"murder/internal/config"
	"murder/internal/network"
	"murder/internal/release"
)

var version = release.Version

// Main runs the program, and returns its exit code.
func Main(programVersion string, args []string) int {
	version = programVersion
	ctx, stop := signal.NotifyContext(context.Background(), syscall.SIGINT, syscall.SIGTERM)
	defer stop()
	return Run(ctx, nil, args, os.Stdin, os.Stdout, os.Stderr)
}

// Run runs a command line, and returns its exit code: 0, 1 for a failure, 2 for a wrong command line, or what the command
// says itself.
func Run(ctx context.Context, on *network.Network, args []string, stdin io.Reader, stdout, stderr io.Writer) int {
	root := newRoot(on)
	root.SetArgs(args)
	root.SetIn(stdin)
	root.SetOut(stdout)
	root.SetErr(output.Escaped(stderr)) // plans and warnings quote names that users choose
	cmd, err := root.ExecuteContextC(ctx)
	var code exitCode
	var usage usageError
	switch {
	case errors.As(err, &code):
		return int(code)
	case wantsNagios(args):
		return pluginNotRun(stdout, err)
	case err == nil:
		return 0
	}
	fmt.Fprintln(stderr, "murderctl: "+output.Text(errorText(cmd, err)))
	if hint := hintFor(err); hint != "" {
		fmt.Fprintln(stderr, "hint: "+hint)
	}
	var coded codedError
	switch {
	case errors.As(err, &usage):
		return 2
	case errors.As(err, &coded):
		return coded.code
	}
	return 1
}

// exitCode ends the program with a code of its own; everything has been said already.
type exitCode int

func (e exitCode) Error() string { return fmt.Sprintf("exit %d", int(e)) }

// codedError is a failure with an exit code of its own.
type codedError struct {
	error
	code int
}

func (e codedError) Unwrap() error { return e.error }

// usageError is a command line that makes no sense.
type usageError struct{ error }

// ctl is what every command needs.
type ctl struct {
	network *network.Network
	addr    string
	format  string
	timeout time.Duration

	applying        *admin.Plan // confirmed, and possibly still in the node's cache
	unknownBackends []string    // of those on the command line
	changed         *bool       // for the JSON result; see reportsChange
	following       int         // how many jobs are polled concurrently
}

func newRoot(on *network.Network) *cobra.Command {
	c := ctl{network: on}
	root := &cobra.Command{
		Use:   "murderctl",
		Short: "Manage a murder cluster",
		Long: "murderctl connects to one node, by default the one on this host. Any node can report on the cluster\n" +
			"and the map. Commands that manage members, tokens, keys, the cluster version or conflicts must run\n" +
			"on a coordinator.\n\n" +
			"Commands with a --yes flag first show their plan and apply it only with --yes. If the plan has\n" +
			"changed since it was shown to you, they print the new one and exit with 1. One exception: without a\n" +
			"terminal, \"cluster finalize\" acts even without --yes; its --plan only shows the plan. All other\n" +
			"commands act immediately.",
		Example: "  murderctl doctor\n" +
			"  murderctl user status jane\n" +
			"  murderctl mailbox show user.jane",
		SilenceErrors: true,
		SilenceUsage:  true,
		Version:       version,
	}
	root.SetVersionTemplate(fmt.Sprintf("murderctl %s (%s, %s/%s)\n", version, runtime.Version(), runtime.GOOS, runtime.GOARCH))
	root.SetFlagErrorFunc(func(cmd *cobra.Command, err error) error {
		return usageError{fmt.Errorf("%w; \"%s --help\" lists the flags", err, cmd.CommandPath())}
	})
	flags := root.PersistentFlags()
	addr := os.Getenv("MURDER_ADMIN")
	if addr == "" {
		addr = config.DefaultSocket
	}
	flags.StringVar(&c.addr, "addr", addr, "admin API: `path` of a socket, or host:port (environment: MURDER_ADMIN)")
	flags.StringVarP(&c.format, "output", "o", "table", "output `format`: table, wide, plain or json")
	flags.DurationVar(&c.timeout, "timeout", 10*time.Second, "`time` to wait for the node; long operations time out only after this long without progress")
	root.PersistentPreRunE = func(cmd *cobra.Command, args []string) error {
		isPlugin := cmd.Name() == "doctor" && output.Format(c.format) == output.NagiosFormat
		if _, err := output.ParseFormat(c.format); err != nil && !isPlugin {
			return usageError{err}
		}
		return c.resolveNames(cmd, args)
	}
	root.PersistentPostRun = func(cmd *cobra.Command, _ []string) { c.planDone(cmd) }
	root.AddCommand(commands(&c)...)
	groupByTask(root)
	explainArguments(root)
	clidoc.FormatHelp(root)
	root.AddCommand(newVersion(), clidoc.Command(root, "8"))
	return root
}

func commands(c *ctl) []*cobra.Command {
	return []*cobra.Command{newCluster(c), newNode(c), newMailbox(c), newBackup(c), newUser(c), newWait(c),
		newOverview(c), newDoctor(c), newSession(c), newBackend(c), newWatch(c), newMigrate(c), newMove(c),
		newConsole(c), newEvents(c), newTrace(c), newDebug(c)}
}

// group is a command that only holds others. Its example consists of the first examples of its commands.
func group(use, short string, commands ...*cobra.Command) *cobra.Command {
	cmd := &cobra.Command{
		Use: use, Short: short, SuggestionsMinimumDistance: 2,
		Args: func(cmd *cobra.Command, args []string) error {
			if len(args) == 0 {
				return nil
			}
			return unknownSubcommand(cmd, args[0])
		},
		RunE: func(cmd *cobra.Command, _ []string) error { return cmd.Help() },
	}
	cmd.AddCommand(commands...)
	cmd.Example = clidoc.FirstExamples(commands)
	return cmd
}

// client connects to the node in the operator's name.
func (c *ctl) client() (*admin.Client, error) {
	client, err := admin.NewClientOn(c.network, c.addr, nil)
	if err != nil {
		return nil, err
	}
	return client.As(operatorName()), nil
}

// ask runs f with a client and a deadline.
func (c *ctl) ask(cmd *cobra.Command, f func(context.Context, *admin.Client) error) error {
	client, err := c.client()
	if err != nil {
		return usageError{err}
	}
	defer client.Close()
	ctx, cancel := context.WithTimeout(cmd.Context(), c.timeout)
	defer cancel()
	return f(ctx, client)
}

// show prints a result in the format wanted.
func (c *ctl) show(cmd *cobra.Command, value any, t output.Table) error {
	if c.changed != nil {
		object, err := json.Marshal(value)
		if err == nil {
			value, err = withChanged(object, *c.changed)
		}
		if err != nil {
			return err
		}
	}

	if len(t.Head) > 0 && len(t.Rows) == 0 && t.Foot == "" && output.Format(c.format).ForPeople() {
		cmd.PrintErrln("nothing to list") // scripts count the lines of standard output
	}
	return output.Print(cmd.OutOrStdout(), output.Format(c.format), value, t)
}

// done says that something has been done, for people.
func (c *ctl) done(cmd *cobra.Command, format string, args ...any) {
	if output.Format(c.format).ForPeople() {
		fmt.Fprintln(cmd.OutOrStdout(), output.Text(fmt.Sprintf(format, args...)))
	}
}

// hintFor says what to try next, unless the error does so itself.
func hintFor(err error) string {
	var answer *admin.Error
	var op *net.OpError
	switch {
	case errors.As(err, &answer), errors.As(err, new(usageError)), errors.As(err, new(*fs.PathError)): // a file, not the socket
		return ""
	case errors.Is(err, fs.ErrPermission):
		return "the admin socket belongs to root and the murder user: use sudo"
	case errors.Is(err, fs.ErrNotExist), errors.Is(err, syscall.ECONNREFUSED):
		return "is murderd running on this host? \"systemctl status murderd\"; another node: --addr HOST:7403"
	case errors.Is(err, context.DeadlineExceeded):
		return "the node is overloaded, or the cluster has no quorum: \"murderctl node list\" shows which nodes are missing; --timeout waits longer"
	case errors.As(err, &op):
		return "check --addr"
	}
	return ""
}

func join(parts ...string) string {
	var kept []string
	for _, p := range parts {
		if p != "" {
			kept = append(kept, p)
		}
	}
	return strings.Join(kept, ", ")
}
