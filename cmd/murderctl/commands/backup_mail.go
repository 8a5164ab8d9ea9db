package commands

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io/fs"
	"os"

	"github.com/spf13/cobra"

	"murder/cluster/admin"
	"murder/cluster/backup/mailbackup"
	"murder/cmd/murderctl/output"
	"murder/internal/config"
	"murder/internal/mailrepo"
	"murder/internal/mbox"
	"murder/internal/objstore"
)

func newBackupMail(c *ctl) *cobra.Command {
	return group("mail", "Manage the backups of the mail", newMailInit(c), newMailRun(c), newMailList(c), newMailVerify(c), newMailRestore(c))
}

// repositoryFlags name a repository that a command reads without a cluster.
type repositoryFlags struct{ location, keyFile, credentialsFile string }

// anyNamespace reads names without a cluster. A site without virtual domains has no name with an "@".
var anyNamespace = mbox.Namespace{Virtual: true}

func addRepositoryFlags(cmd *cobra.Command) *repositoryFlags {
	f := new(repositoryFlags)
	cmd.Flags().StringVar(&f.location, "repository", "", "read this `location` directly, without a cluster: a directory, or s3://HOST/BUCKET/PREFIX")
	cmd.Flags().StringVar(&f.keyFile, "key-file", "", "with --repository: `path` of its key (default "+config.DefaultBackupKey+")")
	cmd.Flags().StringVar(&f.credentialsFile, "credentials-file", "", "with --repository: `path` of the credentials for S3")
	return f
}

// given reports whether the command line has any of the flags.
func (f *repositoryFlags) given() bool { return *f != repositoryFlags{} }

func (f *repositoryFlags) open(ctx context.Context) (*mailrepo.Repository, error) {
	if f.location == "" {
		return nil, usageError{errors.New("--key-file and --credentials-file need --repository")}
	}
	store, err := objstore.Open(f.location, objstore.Options{CredentialsFile: f.credentialsFile})
	if err != nil {
		return nil, err
	}
	key, err := mailrepo.ReadKey(cmp.Or(f.keyFile, config.DefaultBackupKey))
	if err != nil {
		return nil, fmt.Errorf("reading the key (--key-file): %w", err)
	}
	return mailrepo.Open(ctx, store, key, "")
}

func newMailInit(c *ctl) *cobra.Command {
	cmd := &cobra.Command{
		Use: "init", Short: "Create the repository for mail backups, and its key", Args: cobra.NoArgs,
		Long: "Run it as root on the backup node, after setting backup.mail.repository there. It generates the key\n" +
			"unless backup.mail.key_file exists. If the node has its repository already, nothing changes.\n\n" +
			"A repository has one writer. --take-over replaces a backup node that is lost, and needs its key.\n" +
			"After the loss of the whole cluster, restore the map and the mail first: restores need no take-over.",
		Example: "  murderctl backup mail init\n" +
			"  murderctl backup mail init --take-over",
	}
	takeOver := cmd.Flags().Bool("take-over", false, "become the writer of another node's or cluster's repository")
	cmd.RunE = func(cmd *cobra.Command, _ []string) error {
		return c.stream(cmd, c.timeout, func(ctx context.Context, client *admin.Client, _ func()) error {
			req := mailbackup.InitRequest{TakeOver: *takeOver}
			r, err := mailbackup.Init.Call(ctx, client, req)
			if err == nil && r.NeedsKey {
				if err := createBackupKey(r); err != nil {
					return err
				}
				c.done(cmd, "generated the key %s", r.KeyFile)
				r, err = mailbackup.Init.Call(ctx, client, req)
			}
			if err != nil {
				return err
			}
			if r.NeedsKey {
				return fmt.Errorf("murderd on %s does not find %s: copy that file there, or run the command on that host", r.Node, r.KeyFile)
			}

			t := output.Table{Foot: fmt.Sprintf("%s already backs up to %s", r.Node, r.Repository)}
			if r.Changed {
				t.Foot = fmt.Sprintf("%s now backs up to %s\nCopy %s to a safe place outside this site: without it, nothing can be restored.",
					r.Node, r.Repository, r.KeyFile)
			}
			if !r.NextRun.IsZero() {
				t.Foot += fmt.Sprintf("\nThe next run is at %s. To start one now: murderctl backup mail run", localTime(r.NextRun))
			}
			return c.show(cmd, r, t)
		})
	}
	return cmd
}

// createBackupKey lets the daemon read the key, but not change it.
func createBackupKey(r mailbackup.InitResult) error {
	if r.Forwarded {
		return fmt.Errorf("%s has no key yet: run this command there, as root", r.Node)
	}
	if _, err := mailrepo.CreateKey(r.KeyFile); errors.Is(err, fs.ErrExist) {
		return nil // the node decides whether it is usable
	} else if err != nil {
		return fmt.Errorf("generating the key: %w; run the command as root on %s, or create that file with age-keygen", err, r.Node)
	}

	if err := errors.Join(os.Chown(r.KeyFile, -1, r.Group), os.Chmod(r.KeyFile, 0o640)); err != nil {
		return fmt.Errorf("%w: make the new key readable for murderd, and repeat the command", err)
	}
	return nil
}

func newMailList(c *ctl) *cobra.Command {
	cmd := &cobra.Command{
		Use: "list [NAME]", Short: "List the runs, or the backups of one account", Args: cobra.MaximumNArgs(1),
		Long: "NAME is a user or a shared mailbox, also a deleted one. Accounts that have had the same name differ in\n" +
			"their ID. The newest backups come first. Exits with 1 if a backup node does not respond.",
		Example: "  murderctl backup mail list\n" +
			"  murderctl backup mail list jane\n" +
			"  murderctl backup mail list --repository /mnt/backup --key-file backup.key",
	}
	direct := addRepositoryFlags(cmd)
	cmd.RunE = func(cmd *cobra.Command, args []string) error {
		name := optionalArg(args)
		listing, err := c.listMailBackups(cmd, direct, name)
		if err != nil {
			return err
		}

		t := output.Table{Head: []string{"RUN", "NODE", "ACCOUNTS", "MESSAGES", "SIZE", "PROBLEM"}}
		if name != "" {
			t.Head = []string{"RUN", "NODE", "NAME", "ID", "BACKEND", "SAVED", "MESSAGES", "SIZE", "PROBLEM"}
		}
		for _, b := range listing.Backups {
			if size := byteSize(uint64(b.Bytes)); name == "" {
				t.Row(localTime(b.Run), b.Node, b.Accounts, b.Messages, size, b.Problem)
			} else {
				t.Row(localTime(b.Run), b.Node, b.Name, b.ID, b.Backend, localTime(b.Saved), b.Messages, size, b.Problem)
			}
		}

		errs := []error{c.show(cmd, listing, t)}
		for _, node := range sortedKeys(listing.Missing) {
			errs = append(errs, fmt.Errorf("%s: %s", node, listing.Missing[node]))
		}
		return errors.Join(errs...)
	}
	return cmd
}

func (c *ctl) listMailBackups(cmd *cobra.Command, direct *repositoryFlags, name string) (listing mailbackup.Listing, err error) {
	if !direct.given() {
		err = c.stream(cmd, c.timeout, func(ctx context.Context, client *admin.Client, _ func()) (err error) {
			listing, err = mailbackup.ListBackups.With("name", name).Do(ctx, client)
			return err
		})
		return listing, err
	}

	repo, err := direct.open(cmd.Context())
	if err == nil {
		listing.Backups, err = mailbackup.List(cmd.Context(), repo, anyNamespace, name)
	}
	return listing, err
}

func optionalArg(args []string) string {
	if len(args) == 0 {
		return ""
	}
	return args[0]
}
