package commands

import (
	"cmp"
	"context"
	"fmt"
	"strings"
	"time"

	"github.com/spf13/cobra"

	"murder/cluster/admin"
	"murder/cluster/migration/cutover"
	"murder/cmd/murderctl/output"
	"murder/internal/safejson"
)

func newMigrateStatus(c *ctl) *cobra.Command {
	cmd := &cobra.Command{
		Use: "status", Short: "Show the migration phase, the replication lag and where each backend writes", Args: cobra.NoArgs,
		Long: "VIA CLUSTER counts the writes that a backend sent through this cluster, and DIRECT those that it sent\n" +
			"to the old master. REFUSED counts writes that the old master accepted but this cluster would have\n" +
			"refused. MECHANISM is the authentication mechanism that the backend used here.",
		Example: "  murderctl migrate status\n" +
			"  murderctl migrate status --watch",
	}
	watch := cmd.Flags().Bool("watch", false, "refresh until Ctrl-C")
	every := cmd.Flags().Duration("every", 2*time.Second, "refresh interval for --watch")
	cmd.RunE = func(cmd *cobra.Command, _ []string) error {
		show := func(ctx context.Context, client *admin.Client) error {
			s, err := admin.GetMigration.Do(ctx, client)
			if err != nil {
				return err
			}
			if *watch && c.format == string(output.JSONFormat) {
				return safejson.NewEncoder(cmd.OutOrStdout()).Encode(s)
			}
			if output.Format(c.format).ForPeople() {
				fmt.Fprintln(cmd.OutOrStdout(), migrationHead(s))
			}
			if err := c.show(cmd, s, migrationTable(s, time.Now())); err != nil {
				return err
			}
			if !*watch && s.Leader == "" {
				return exitCode(2)
			}
			if !*watch && s.Problem != "" {
				return exitCode(1)
			}
			return nil
		}
		if *watch {
			return c.again(cmd, *every, show)
		}
		return c.unasked(c.ask(cmd, show))
	}
	return cmd
}

// migrationHead is what concerns the migration as a whole.
func migrationHead(s admin.MigrationStatus) string {
	if s.Phase == admin.PhaseNone {
		switch {
		case s.Problem != "":
			return "migration status is unknown: " + s.Problem
		case s.Configured:
			return "no migration: murderctl migrate follow starts one"
		}
		return "no migration; docs/guides/migration.md describes how to migrate from a Cyrus Murder"
	}
	who := map[string]string{admin.PhaseFollow: "the old master is authoritative", admin.PhaseLead: "this cluster is authoritative and keeps the old master up to date",
		admin.PhaseFinal: "the migration is finished"}[s.Phase]
	head := fmt.Sprintf("phase %s since %s by %s: %s", s.Phase, localTime(s.Since), s.By, who)
	if s.Phase == admin.PhaseFinal {
		return head
	}
	head += "\nold master " + s.Master
	if s.Leader == "" { // who alone knows the rest
		return head + "\n" + s.Problem
	}
	if s.Software != "" {
		head += fmt.Sprintf(" (%s), authenticated with %s", s.Software, s.Mechanism)
	}
	stream := s.Stream
	if s.Stream == admin.StreamFollowing {
		stream = fmt.Sprintf("%.1f s behind", s.Late.Seconds())
	}
	head += fmt.Sprintf("\n%s; %s here", stream, admin.Count(s.Rows, "record"))
	if s.OldRows > 0 {
		head += fmt.Sprintf(", %d in the last dump", s.OldRows)
	}
	head += fmt.Sprintf("; %d pending", s.Owed)
	if !s.OwedSince.IsZero() {
		head += " since " + localTime(s.OwedSince)
	}
	if len(s.Frontends) > 0 {
		head += "\n" + frontendsLine(s.Frontends)
	}
	if s.Problem != "" {
		head += "\n" + s.Problem
	}
	return head
}

// frontendsLine names the Cyrus frontends that do not follow this cluster yet.
func frontendsLine(list []admin.MigrationFrontend) string {
	var behind []string
	for _, f := range list {
		if f.Follows {
			continue
		}
		name := f.Name
		if f.Problem != "" {
			name += " (" + f.Problem + ")"
		}
		behind = append(behind, name)
	}
	if len(behind) == 0 {
		return fmt.Sprintf("Cyrus frontends: all %d follow this cluster", len(list))
	}
	return fmt.Sprintf("Cyrus frontends: %d of %d follow this cluster, not yet %s", len(list)-len(behind), len(list), strings.Join(behind, ", "))
}

func migrationTable(s admin.MigrationStatus, now time.Time) output.Table {
	t := output.Table{Head: []string{"BACKEND", "VIA CLUSTER", "DIRECT", "REFUSED", "MECHANISM", "NOTE"}}
	for _, b := range s.Backends {
		note, signOn := cutover.BackendNote(b, now), cmp.Or(b.SignOn, "-")
		if b.SignOnProblem != "" {
			signOn = "failed"
		}
		t.Row(b.Server, activity(b.Through, now), activity(b.Direct, now), b.Refused.Count, signOn, note)
	}
	if len(t.Rows) == 0 {
		t.Head = nil // migrationHead has been printed, so the output is not an empty list
	}
	t.Foot = nextMigrationStep(s)
	return t
}

// nextMigrationStep leaves it to migrate check to say whether the next phase is safe.
func nextMigrationStep(s admin.MigrationStatus) string {
	switch {
	case s.Leader == "" || s.Problem != "":
		return ""
	case s.Phase == admin.PhaseFollow:
		return "next: murderctl migrate check shows what remains before a takeover; see docs/guides/migration.md#2-follow"
	case s.Phase == admin.PhaseLead:
		return "next: switch or replace any Cyrus frontends, then run murderctl migrate check; see docs/guides/migration.md#5-frontends"
	}
	return ""
}

func activity(a admin.Activity, now time.Time) string {
	if a.Count == 0 || a.Last.IsZero() {
		return fmt.Sprint(a.Count)
	}
	return fmt.Sprintf("%d, %s ago", a.Count, roughly(now.Sub(a.Last)))
}

// roughly is a duration as people say it.
func roughly(d time.Duration) string {
	switch {
	case d < 2*time.Minute:
		return fmt.Sprintf("%d s", int(d.Seconds()))
	case d < 2*time.Hour:
		return fmt.Sprintf("%d min", int(d.Minutes()))
	case d < 48*time.Hour:
		return fmt.Sprintf("%d h", int(d.Hours()))
	}
	return fmt.Sprintf("%d days", int(d.Hours()/24))
}
