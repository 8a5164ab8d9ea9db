package daemon

import (
	"context"
	"fmt"
	"log/slog"
	"strconv"
	"sync"

	"github.com/spf13/cobra"

	"murder/internal/hostcall"
	"murder/internal/syncwatch"
)

func newSyncWatch() *cobra.Command {
	var agent string
	cmd := &cobra.Command{
		Use: "sync-watch PID", Short: "Restart a sync_client that Cyrus has disabled or that stays disconnected", Args: cobra.ExactArgs(1), Hidden: true,
		Long:    "murder-sync-watch.service runs this as Cyrus's user. PID is the process ID of Cyrus's master.",
		Example: "  murderd sync-watch 1234",
		RunE: func(cmd *cobra.Command, args []string) error {
			pid, err := strconv.Atoi(args[0])
			if err != nil {
				return fmt.Errorf("%q is not a process ID", args[0])
			}

			log := slog.New(slog.NewTextHandler(cmd.ErrOrStderr(), nil))
			go syncwatch.PublishOptions(cmd.Context(), pid, log)
			go func() {
				if err := syncwatch.Serve(cmd.Context(), pid, hostcall.Socket(), agent, log); err != nil {
					log.Error("cannot serve the agent", "err", err)
				}
			}()

			ctx, stop := context.WithCancel(cmd.Context())
			var feeding sync.WaitGroup
			defer feeding.Wait() // its lanes must end before it releases the sync log
			defer stop()
			feeding.Go(func() { syncwatch.Feed(ctx, pid, log) })
			feeding.Go(func() { syncwatch.RepairDAV(ctx, pid, log) })
			return syncwatch.Run(ctx, pid, log)
		},
	}
	cmd.Flags().StringVar(&agent, "agent-user", "murder", "the `account` that runs the agent on this host, as a name or a number")
	return cmd
}

// syncWatch returns the client for the sync-watch process on this host.
func (d *daemon) syncWatch() hostcall.Client {
	return hostcall.Client{Network: d.network, Socket: hostcall.Socket()}
}
