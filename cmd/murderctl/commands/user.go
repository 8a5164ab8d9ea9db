package commands

import (
	"bufio"
	"bytes"
	"errors"
	"fmt"
	"io"
	"os"
	"path/filepath"
	"slices"
	"strings"

	"github.com/spf13/cobra"
	"golang.org/x/term"

	"murder/cluster/admin"
	"murder/cmd/murderctl/output"
	"murder/internal/atomicfile"
	"murder/internal/auth"
	"murder/internal/auth/pwhash"
	"murder/internal/config"
	"murder/internal/mbox"
	"murder/internal/textfile"
)

const defaultUsersFile = "/etc/murder/users"

func newUser(c *ctl) *cobra.Command {
	cmd := group("user", "Check, lock and unlock users, and edit the users file")
	file := cmd.PersistentFlags().StringP("file", "f", defaultUsersFile, "users `file`, as set by users.file in murderd.toml")
	cmd.AddCommand(newUserAdd(c, file), newUserPasswd(c, file), newUserRemove(c, file), newUserList(c, file),
		newUserStatus(c), newUserLock(c), newUserUnlock(c), newUserLocks(c), newUserTest(c), newUserFlushCache(c), newUserApp(c))
	cmd.Example = "  murderctl user status jane\n  murderctl user lock jane --reason phished\n  murderctl user add jane --groups staff"
	return cmd
}

func newUserAdd(c *ctl, file *string) *cobra.Command {
	var u auth.User
	var form string
	cmd := &cobra.Command{
		Use: "add NAME", Short: "Add a user, or replace an existing one", Args: cobra.ExactArgs(1),
		Long: "The password is prompted for, or read from the first line of standard input. Running nodes reload\n" +
			"the file automatically. An existing user loses any groups and rights that you do not give again;\n" +
			"\"user passwd\" keeps them. On a terminal, the command asks before it replaces a user.",
		Example: "  murderctl user add jane --groups staff,board",
		RunE: func(cmd *cobra.Command, args []string) (err error) {
			u.Name = strings.TrimSpace(args[0])
			old, err := findUser(*file, u.Name)
			if err != nil && !errors.Is(err, os.ErrNotExist) {
				return err
			}
			if len(old) > 0 && onTerminal(cmd) && !agrees(cmd, "User "+u.Name+" exists. Replace their password, groups and rights?") {
				return errors.New("nothing was done: murderctl user passwd changes only the password")
			}
			var password string
			if password, u.Password, err = newHash(cmd, u.Name, form); err != nil {
				return err
			}
			var revoke admin.RevokeRequest
			if len(old) > 0 || form == pwhash.FormPlain { // which may repeat a revoked line
				revoke = replacement(u.Name, old, u.Password, fmt.Sprintln(password, grantsOf(u)))
			}
			edit := fileEdit(*file, u.Name, "added to the users file", grantsOf(u)...)
			if len(old) > 0 {
				edit.Event = "replaced in the users file"
			}
			if err := c.revoking(cmd, *file, edit, revoke, func() error { return auth.SetUser(*file, canonical(*file), u) }); err != nil {
				return noFolder(*file, err)
			}
			if len(old) > 0 {
				cmd.PrintErrln(replaced(old, u))
			}
			return nil
		},
	}
	f := cmd.Flags()
	formFlag(cmd, &form)
	f.StringSliceVar(&u.Groups, "groups", nil, "`groups` that ACLs may name as group:NAME")
	f.BoolVar(&u.Admin, "admin", false, "the user sees all mailboxes and may log in as any user")
	f.BoolVar(&u.Proxy, "proxy", false, "the user may log in as any user except administrators")
	return cmd
}

func grantsOf(u auth.User) (grants []string) {
	if u.Admin {
		grants = append(grants, "admin")
	}
	if u.Proxy {
		grants = append(grants, "proxy")
	}
	if len(u.Groups) > 0 {
		grants = append(grants, "groups "+strings.Join(u.Groups, " "))
	}
	return grants
}

func formFlag(cmd *cobra.Command, form *string) {
	cmd.Flags().StringVar(form, "form", pwhash.FormScramSHA256, "`form` of the hash: scram-sha-256 (works with every mechanism), argon2id or bcrypt (PLAIN and LOGIN only)")
}

func newUserPasswd(c *ctl, file *string) *cobra.Command {
	var form string
	cmd := &cobra.Command{
		Use: "passwd NAME", Short: "Change a user's password, keeping groups and rights", Args: cobra.ExactArgs(1),
		Long: "The password is prompted for, or read from the first line of standard input. Running nodes reload\n" +
			"the file automatically. All frontends refuse the old password and close its sessions. Copy the file to\n" +
			"the other frontends, so that they accept the new one.",
		Example: "  murderctl user passwd jane",
		RunE: func(cmd *cobra.Command, args []string) error {
			if _, err := canonical(*file)(args[0]); err != nil {
				return usageError{err}
			}
			old, err := findUser(*file, args[0])
			switch {
			case err != nil:
				return err
			case len(old) == 0:
				return fmt.Errorf("no user %s in %s: create it with murderctl user add", args[0], *file)
			}
			password, hash, err := newHash(cmd, args[0], form)
			if err != nil {
				return err
			}
			return c.revoking(cmd, *file, fileEdit(*file, args[0], "given a new password"), replacement(args[0], old, hash, password), func() error {
				return auth.SetPassword(*file, canonical(*file), args[0], hash)
			})
		},
	}
	formFlag(cmd, &form)
	return cmd
}

// findUser returns the lines of the users file that are about one user, before an edit.
func findUser(file, name string) (found []auth.User, err error) {
	if _, err := atomicfile.Target(file); err != nil { // reading a pipe would block
		return nil, err
	}
	text, err := textfile.Read(file)
	if err != nil {
		return nil, err
	}
	same := canonical(file)
	id, _ := same(name) // an invalid name matches no line
	for _, line := range textfile.Lines(text) {
		if u, _, err := auth.ParseUser(line); err == nil {
			if other, err := same(u.Name); err == nil && other == id {
				found = append(found, u)
			}
		}
	}
	return found, nil
}

// replaced says what a user has lost by being added again.
func replaced(old []auth.User, u auth.User) string {
	var lost []string
	drop := func(had bool, what string) {
		if had && !slices.Contains(lost, what) {
			lost = append(lost, what)
		}
	}
	for _, o := range old {
		for _, group := range o.Groups {
			drop(!slices.Contains(u.Groups, group), "group "+group)
		}
		drop(o.Admin && !u.Admin, "@admin")
		drop(o.Proxy && !u.Proxy, "@proxy")
		drop(o.State != auth.Active || pwhash.IsLocked(o.Password), "the lock")
		drop(!o.Expires.IsZero(), "the expiry date")
		drop(len(o.AllowNets) > 0, "allow_nets")
	}
	text := "replaced the existing user " + old[0].Name + ": new password"
	if len(lost) > 0 {
		text += "; removed " + strings.Join(lost, ", ") + " (murderctl user passwd changes only the password)"
	}
	return text
}

// newHash reads a password and hashes it.
func newHash(cmd *cobra.Command, name, form string) (password, hash string, err error) {
	if password, err = readPassword(cmd, name); err != nil {
		return "", "", err
	}
	if hash, err = pwhash.New(form, password); err != nil {
		return "", "", usageError{err}
	}
	return password, hash, nil
}

// noFolder says what helps if a file cannot be made because there is no folder for it.
func noFolder(file string, err error) error {
	dir := filepath.Dir(file)
	if _, missing := os.Stat(dir); !errors.Is(err, os.ErrNotExist) || !errors.Is(missing, os.ErrNotExist) {
		return err
	}
	return fmt.Errorf("cannot create %s because there is no directory %s: create it, or specify the frontend's users file with --file", file, dir)
}

// canonical says who a name in a file of users or app passwords means. The frontend's configuration knows, if there is one here; else
// names differ neither in case nor in blanks around them.
func canonical(file string) func(string) (string, error) {
	ns := mbox.Namespace{Virtual: true}
	if c, err := config.Load(config.DefaultFile); err == nil && (c.Users.File == file || c.Users.AppPasswords == file) {
		ns.Virtual, ns.DefaultDomain = c.Namespace.VirtDomains, c.Namespace.DefaultDomain
	}
	return func(name string) (string, error) {
		id, err := ns.Canonical(name)
		return string(id), err
	}
}

// eachUser reads the users file, and says on standard error what is wrong with single lines.
func eachUser(cmd *cobra.Command, file string, f func(auth.User)) error {
	text, err := textfile.Read(file)
	if err != nil {
		return err
	}
	_, complaints := auth.ReadUsers(text, file, canonical(file))
	for _, c := range complaints {
		cmd.PrintErrln(c)
	}
	for _, line := range textfile.Lines(text) {
		if u, _, err := auth.ParseUser(line); err == nil {
			f(u)
		}
	}
	return nil
}

func readPassword(cmd *cobra.Command, name string) (string, error) {
	if f, ok := cmd.InOrStdin().(*os.File); ok && term.IsTerminal(int(f.Fd())) {
		cmd.PrintErrf("password of %s: ", name)
		pw, err := term.ReadPassword(int(f.Fd()))
		cmd.PrintErrln()
		return string(pw), err
	}
	line, err := bufio.NewReader(io.LimitReader(cmd.InOrStdin(), 4096)).ReadString('\n')
	if err != nil && !errors.Is(err, io.EOF) {
		return "", fmt.Errorf("reading the password: %w", err)
	}
	text, err := textfile.Decode([]byte(line)) // a file from an editor, say
	if err != nil || bytes.IndexByte(text, 0) >= 0 {
		return "", errors.New("the password on standard input is not valid UTF-8")
	}
	line, _, _ = strings.Cut(string(text), "\n")
	if line == "" {
		return "", errors.New("no password on standard input")
	}
	return line, nil
}

func newUserRemove(c *ctl, file *string) *cobra.Command {
	return &cobra.Command{
		Use: "remove NAME", Short: "Remove a user from the users file", Args: cobra.ExactArgs(1),
		Long: "All frontends refuse the user and close their sessions, without --yes. The user's mailboxes are not deleted.\n" +
			"If you restore the line from a backup, also run murderctl user unlock NAME --reset revocations.",
		Example: "  murderctl user remove jane",
		RunE: func(cmd *cobra.Command, args []string) error {
			if _, err := atomicfile.Target(*file); err != nil {
				return err
			}
			revoke := admin.RevokeRequest{User: args[0]}
			if old, _ := findUser(*file, args[0]); len(old) > 0 { // the edit reports an error
				revoke.Old = auth.Digest(args[0], old[0].Password)
			}
			return c.revoking(cmd, *file, fileEdit(*file, args[0], "removed from the users file"), revoke, func() error {
				return auth.RemoveUser(*file, canonical(*file), args[0])
			})
		},
	}
}

func newUserList(c *ctl, file *string) *cobra.Command {
	var server string
	cmd := &cobra.Command{
		Use: "list", Short: "List the users in the users file, or those of a backend", Args: cobra.NoArgs,
		Long: "With --server it lists the users whose inbox is on that backend, whom its outage affects.",
		Example: "  murderctl user list\n" +
			"  murderctl user list --server be1.example.org -o plain",
		RunE: func(cmd *cobra.Command, _ []string) error {
			if cmd.Flags().Changed("server") {
				return c.listBackendUsers(cmd, server)
			}
			type row struct {
				Name   string   `json:"name"`
				Groups []string `json:"groups,omitempty"`
				Admin  bool     `json:"admin,omitempty"`
				Proxy  bool     `json:"proxy,omitempty"`
			}
			var rows []row
			t := output.Table{Head: []string{"NAME", "GROUPS", "ADMIN", "PROXY"}}
			err := eachUser(cmd, *file, func(u auth.User) {
				rows = append(rows, row{u.Name, u.Groups, u.Admin, u.Proxy})
				t.Row(u.Name, strings.Join(u.Groups, ","), u.Admin, u.Proxy)
			})
			if err != nil {
				return err
			}
			return c.show(cmd, rows, t)
		},
	}
	cmd.Flags().StringVar(&server, "server", "", "list the users of this `backend` from the map instead")
	return cmd
}
