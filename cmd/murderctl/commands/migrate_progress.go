package commands

import (
	"context"
	"fmt"
	"time"

	"github.com/spf13/cobra"

	"murder/cluster/admin"
)

// awaitMap waits while a map of the old master is being taken over, and returns the status after it.
func awaitMap(ctx context.Context, client *admin.Client, s admin.MigrationStatus) (admin.MigrationStatus, error) {
	var err error
	for err == nil && s.Stream == admin.StreamDump {
		select {
		case <-time.After(50 * time.Millisecond):
			s, err = admin.GetMigration.Do(ctx, client)
		case <-ctx.Done():
			err = ctx.Err()
		}
	}
	return s, err
}

// follow shows how a long change goes on, until the function that it returns is called.
func (c *ctl) follow(ctx context.Context, cmd *cobra.Command, client *admin.Client, arrived func()) (stop func()) {
	ctx, cancel := context.WithCancel(ctx)
	ended := make(chan struct{})
	go func() {
		defer close(ended)
		var p progress
		tick := time.NewTicker(2 * time.Second)
		defer tick.Stop()
		for {
			select {
			case <-ctx.Done():
				return
			case <-tick.C:
			}
			if s, err := admin.GetMigration.Do(ctx, client); err == nil {
				arrived()
				if line := p.line(s, time.Now()); line != "" {
					cmd.PrintErrln(line)
				}
			}
		}
	}()
	return func() { cancel(); <-ended }
}

// progress remembers where something stood, to say how long the rest will take.
type progress struct {
	begun time.Time
	first int
}

func (p *progress) line(s admin.MigrationStatus, now time.Time) string {
	dump := s.Stream == admin.StreamDump
	switch {
	case dump && s.Phase == admin.PhaseFollow && s.DumpRows == s.OldRows && s.Rows < s.OldRows:
		return fmt.Sprintf("%d of %d records imported%s", s.Rows, s.OldRows, p.left(s.OldRows-s.Rows, now))
	case dump: // MUPDATE does not say how many will come
		return fmt.Sprintf("receiving the old master's map: %d records so far", s.DumpRows)
	case s.Owed == 0:
		return ""
	case s.Owed == p.first:
		return fmt.Sprintf("%d changes are pending for the old master, and it accepts none: %s", s.Owed, s.Problem)
	}
	return fmt.Sprintf("%d changes are pending for the old master%s", s.Owed, p.left(s.Owed, now))
}

// left says how long a rest will take, once it has been seen to shrink.
func (p *progress) left(rest int, now time.Time) string {
	if rest >= p.first {
		p.begun, p.first = now, rest
		return ""
	}
	left := time.Duration(float64(now.Sub(p.begun)) * float64(rest) / float64(p.first-rest))
	return fmt.Sprintf(", about %v left", max(left, time.Second).Round(time.Second))
}
