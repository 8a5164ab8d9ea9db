// Package daemon is murderd. It is the only package that knows all the rooms; serve.go joins them in the order in which they
// start, shutdown.go lists the order in which they stop.
package daemon

import (
	"context"
	"errors"
	"fmt"
	"os/signal"
	"runtime"
	"syscall"

	"github.com/spf13/cobra"
	_ "golang.org/x/crypto/x509roots/fallback" // public authorities where the system has none: in the image

	"murder/cluster"
	"murder/internal/clidoc"
	"murder/internal/config"
	"murder/internal/lifecycle/signals"
	"murder/internal/obs"
	"murder/internal/release"
)

var version = release.Version

// Main runs the program. It returns the exit code: 0, 1 for a failure, 2 for a wrong command line, or the cluster's.
func Main(programVersion string, args []string) int {
	version = programVersion

	// The handler is never removed, so that a second signal cannot replace the exit code.
	ctx, _ := signal.NotifyContext(context.Background(), syscall.SIGTERM, syscall.SIGINT)
	root := newRoot()
	root.SetArgs(args)
	err := root.ExecuteContext(ctx)
	if log, ok := root.ErrOrStderr().(*obs.LogWriter); ok {
		defer log.Flush()
	}
	if err == nil {
		return 0
	}
	fmt.Fprintln(root.ErrOrStderr(), "murderd: "+err.Error())
	var usage usageError
	var old *cluster.VersionError
	var coded interface{ ExitCode() int }
	switch {
	case errors.As(err, &usage):
		return 2
	case errors.As(err, &old):
		return cluster.ExitVersion
	case errors.As(err, &coded):
		return coded.ExitCode()
	}
	return 1
}

// usageError is a command line that makes no sense.
type usageError struct{ error }

func newRoot() *cobra.Command {
	root := &cobra.Command{
		Use:   "murderd",
		Short: "Replicate the mailbox map of a Cyrus Murder and proxy its mail clients",
		Long: "murderd replaces the MUPDATE master and the frontends of a Cyrus Murder. \"murderd --config FILE\"\n" +
			"runs one node. \"murderd dev\" runs a demo cluster on this machine.",
		Example: "  murderd --config /etc/murder/murderd.toml\n" +
			"  murderd dev --dir /tmp/murder --tour",
		Args:          cobra.NoArgs,
		SilenceErrors: true,
		SilenceUsage:  true,
	}
	root.SetFlagErrorFunc(func(cmd *cobra.Command, err error) error {
		return usageError{fmt.Errorf("%w; \"%s --help\" lists the flags", err, cmd.CommandPath())}
	})
	clidoc.FormatHelp(root)
	serve := newServe()
	root.PersistentPreRun = func(cmd *cobra.Command, _ []string) {
		if cmd != root && cmd != serve {
			signals.Release()
		}
	}
	// murderd --config FILE is murderd serve --config FILE.
	root.Flags().AddFlagSet(serve.Flags())
	showVersion := root.Flags().Bool("version", false, "print the version")
	root.RunE = func(cmd *cobra.Command, args []string) error {
		if *showVersion {
			return newVersion().RunE(cmd, args)
		}
		if cmd.Flags().NFlag() == 0 {
			return cmd.Help()
		}
		return serve.RunE(cmd, args)
	}
	root.AddCommand(serve, newConfig(), newRecover(), newFenceHelper(), newSyncWatch(), newDev(), newDemoBackend(), newVersion(), newMetricsReference(), newVerbsReference(),
		newAdminReference(), clidoc.Command(root, "8"))
	return root
}

func newVersion() *cobra.Command {
	return &cobra.Command{
		Use:     "version",
		Short:   "Print the version",
		Example: "  murderd version",
		Args:    cobra.NoArgs,
		RunE: func(cmd *cobra.Command, _ []string) error {
			_, err := fmt.Fprintf(cmd.OutOrStdout(), "murderd %s (%s, %s, %s/%s)\n",
				version, obs.Revision(), runtime.Version(), runtime.GOOS, runtime.GOARCH)
			return err
		},
	}
}

// configFlag is the flag of every command that reads the file.
func configFlag(cmd *cobra.Command) *string {
	file := cmd.Flags().StringP("config", "c", config.DefaultFile, "configuration `file`")
	_ = cmd.MarkFlagFilename("config", "toml") // the flag exists
	return file
}
