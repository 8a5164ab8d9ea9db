package daemon

import (
	"fmt"
	"log/slog"
	"strconv"

	"github.com/spf13/cobra"

	"murder/internal/syncwatch"
)

func newSyncWatch() *cobra.Command {
	return &cobra.Command{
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
			return syncwatch.Run(cmd.Context(), pid, log)
		},
	}
}
