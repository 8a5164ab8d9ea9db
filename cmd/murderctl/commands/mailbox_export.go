package commands

import (
	"context"
	"errors"
	"fmt"
	"io"
	"path/filepath"
	"time"

	"github.com/spf13/cobra"

	"murder/cluster/admin"
	"murder/cluster/backup/mailbackup"
	"murder/cmd/murderctl/output"
	"murder/internal/mailexport"
)

// exportSilence is how long a locked folder or a slow bucket may delay the next message.
const exportSilence = 11 * time.Minute

func newMailboxExport(c *ctl) *cobra.Command {
	var req mailbackup.ExportRequest
	var dir, format string
	cmd := &cobra.Command{
		Use: "export NAME --to DIR", Short: "Write the mail of a user or mailbox to files", Args: cobra.ExactArgs(1),
		Long: "Writes all folders with their flags and dates, and a user's calendars, contacts and Sieve scripts, into\n" +
			"a new or empty directory. It exports live mail, or a backup with --at or --repository. Run it on a\n" +
			"coordinator that has move.authname, or with --at on the backup node.\n\n" +
			"If it is interrupted, or any mail is unreadable, it exits with 1 and leaves " + mailexport.Marker + " in DIR.",
		Example: "  murderctl mailbox export jane --to jane-mail\n" +
			"  murderctl mailbox export jane --to jane-mail --format mbox --at yesterday\n" +
			"  murderctl mailbox export jane --to jane-mail --repository /mnt/backup --key-file backup.key",
	}
	cmd.Flags().StringVar(&dir, "to", "", "new or empty `directory`")
	cmd.Flags().StringVar(&format, "format", "maildir", "`format` of the folders: maildir, or mbox for Thunderbird")
	cmd.Flags().Var(untilFlag{timeFlag{&req.At}}, "at", "export the newest backup up to this `time`, or this age, such as 7d")
	_ = cmd.MarkFlagRequired("to") // the flag exists
	direct := addRepositoryFlags(cmd)

	cmd.RunE = func(cmd *cobra.Command, args []string) error {
		if req.Name = args[0]; format != "maildir" && format != "mbox" {
			return usageError{fmt.Errorf("unknown format %q: want maildir or mbox", format)}
		}
		w := &mailexport.Writer{Dir: dir, Mbox: format == "mbox"}
		defer w.Close()
		err := c.export(cmd, req, direct, withProgress(cmd, w))
		if err != nil && w.Name != "" {
			return fmt.Errorf("the export in %s is incomplete: %w", dir, err)
		} else if err != nil {
			return err
		}

		t := output.Table{Head: []string{"EXPORTED", "FROM", "FOLDERS", "MESSAGES", "OTHER FILES", "SIZE"}}
		from := "live mail"
		if !w.Backup.IsZero() {
			from = localTime(w.Backup)
		}
		t.Row(w.Name, from, w.Folders, w.Messages, w.Files, byteSize(uint64(w.Bytes)))
		if w.Unreadable > 0 {
			err = errors.New("some mail is unreadable, and missing from the export: see " + filepath.Join(dir, mailexport.Marker))
		}
		return errors.Join(err, c.show(cmd, w.Result, t))
	}
	return cmd
}

func (c *ctl) export(cmd *cobra.Command, req mailbackup.ExportRequest, direct *repositoryFlags, put mailexport.Sink) error {
	if direct.given() {
		repo, err := direct.open(cmd.Context())
		if err != nil {
			return err
		}
		action := admin.Action{Subject: req.Name, Event: "exported", Details: []string{"repository " + direct.location}}
		return c.audited(cmd, action, func() error { return mailbackup.ExportSaved(cmd.Context(), repo, anyNamespace, req, put) })
	}

	return c.stream(cmd, max(c.timeout, exportSilence), func(ctx context.Context, client *admin.Client, arrived func()) error {
		body, err := mailbackup.Export.Download(ctx, client, req)
		if err != nil {
			return err
		}
		defer body.Close()
		return mailexport.Receive(movingReader{body, arrived}, put)
	})
}

// withProgress also prints warnings, and what is unreadable.
func withProgress(cmd *cobra.Command, w *mailexport.Writer) mailexport.Sink {
	reported := time.Now()
	return func(it mailexport.Item, body io.Reader) error {
		if it.Kind != mailexport.Script && it.Text != "" {
			cmd.PrintErrln("warning: " + it.Text)
		}
		if time.Since(reported) > 2*time.Second {
			cmd.PrintErrf("exported %d of %d messages, %s\n", w.Messages+w.Files, w.Total, byteSize(uint64(w.Bytes)))
			reported = time.Now()
		}
		return errors.Join(cmd.Context().Err(), w.Put(it, body))
	}
}
