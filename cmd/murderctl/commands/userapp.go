package commands

import (
	"cmp"
	"errors"
	"fmt"
	"slices"
	"strings"

	"github.com/spf13/cobra"

	"murder/cluster/admin"
	"murder/cmd/murderctl/output"
	"murder/internal/auth"
	"murder/internal/clidoc"
)

const defaultAppFile = "/etc/murder/app-passwords"

func newUserApp(c *ctl) *cobra.Command {
	cmd := group("app-password", "Manage app passwords, for mail clients that cannot use the site's login method")
	file := cmd.PersistentFlags().StringP("file", "f", defaultAppFile, "`file` of app passwords, as set by users.app_passwords in murderd.toml")
	cmd.AddCommand(newUserAppAdd(c, file), newUserAppList(c, file), newUserAppRemove(c, file))
	cmd.Example = clidoc.FirstExamples(cmd.Commands())
	return cmd
}

func newUserAppAdd(c *ctl, file *string) *cobra.Command {
	var label, protocol string
	cmd := &cobra.Command{
		Use: "add NAME", Short: "Generate an app password and print it once", Args: cobra.ExactArgs(1),
		Example: "  murderctl user app-password add jane --label phone",
		RunE: func(cmd *cobra.Command, args []string) error {
			if label == "" {
				return usageError{errors.New("specify what it is for: --label phone")}
			}
			if err := knownProtocol(protocol); err != nil {
				return err
			}
			password, kept := auth.NewAppPassword(strings.TrimSpace(args[0]), label, protocol)
			edit := fileEdit(*file, "an app password of "+kept.User, "created", "label "+label, "protocol "+cmp.Or(protocol, "any"))
			if err := c.audited(cmd, edit, func() error { return auth.AddAppPassword(*file, canonical(*file), kept) }); err != nil {
				return noFolder(*file, err)
			}
			t := output.Table{Head: []string{"PASSWORD"}, Foot: "It cannot be shown again. Spaces and letter case are ignored."}
			t.Row(strings.Join([]string{password[:4], password[4:8], password[8:12], password[12:]}, " "))
			return c.show(cmd, map[string]string{"password": password}, t)
		},
	}
	cmd.Flags().StringVar(&label, "label", "", "name of the device or client, shown in the log, such as `phone`")
	cmd.Flags().StringVar(&protocol, "protocol", "", "only for this `protocol`: imap, pop3, sieve, http or smtp")
	return cmd
}

// sameUser reports whether two names mean the same user at a login.
func sameUser(canonical func(string) (string, error), a, b string) bool {
	one, err := canonical(a)
	other, err2 := canonical(b)
	return a == b || err == nil && err2 == nil && one == other
}

func knownProtocol(name string) error {
	if !slices.Contains([]string{"", "imap", "pop3", "sieve", "http", "smtp"}, name) {
		return usageError{fmt.Errorf("unknown protocol %q: want imap, pop3, sieve, http or smtp", name)}
	}
	return nil
}

func newUserAppList(c *ctl, file *string) *cobra.Command {
	return &cobra.Command{
		Use: "list [NAME]", Short: "List the app passwords of one user, or of all", Args: cobra.MaximumNArgs(1),
		Example: "  murderctl user app-password list jane",
		RunE: func(cmd *cobra.Command, args []string) error {
			type row struct {
				Name     string `json:"name"`
				Label    string `json:"label"`
				Protocol string `json:"protocol,omitempty"`
			}
			list, err := auth.ReadAppPasswords(*file)
			if err != nil {
				return err
			}
			rows := []row{}
			t := output.Table{Head: []string{"NAME", "LABEL", "PROTOCOL"}}
			whose := canonical(*file)
			for _, p := range list {
				if len(args) == 0 || sameUser(whose, p.User, args[0]) {
					rows = append(rows, row{p.User, p.Label, p.Protocol})
					t.Row(p.User, p.Label, p.Protocol)
				}
			}
			return c.show(cmd, rows, t)
		},
	}
}

func newUserAppRemove(c *ctl, file *string) *cobra.Command {
	return &cobra.Command{
		Use: "remove NAME LABEL", Short: "Revoke an app password on all frontends", Args: cobra.ExactArgs(2),
		Example: "  murderctl user app-password remove jane phone",
		RunE: func(cmd *cobra.Command, args []string) error {
			edit := fileEdit(*file, "an app password of "+args[0], "revoked", "label "+args[1])
			revoke := admin.RevokeRequest{User: args[0], Label: args[1]}
			list, _ := auth.ReadAppPasswords(*file) // the edit reports an error
			whose := canonical(*file)
			for _, p := range list {
				if p.Label == args[1] && sameUser(whose, p.User, args[0]) {
					revoke.Old = p.Digest()
				}
			}
			if err := c.revoking(cmd, *file, edit, revoke, func() error { return auth.RemoveAppPassword(*file, canonical(*file), args[0], args[1]) }); err != nil {
				return err
			}
			c.done(cmd, "removed")
			return nil
		},
	}
}
