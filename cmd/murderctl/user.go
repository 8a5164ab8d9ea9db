package main

import (
	"bufio"
	"bytes"
	"errors"
	"fmt"
	"io"
	"os"
	"path/filepath"
	"strings"

	"github.com/spf13/cobra"
	"golang.org/x/term"

	"murder/cmd/murderctl/output"
	"murder/internal/auth"
	"murder/internal/auth/pwhash"
	"murder/internal/config"
	"murder/internal/mbox"
	"murder/internal/textfile"
)

const defaultUsersFile = "/etc/murder/users"

func newUser(c *ctl) *cobra.Command {
	cmd := group("user", "Keep the users file of the frontends")
	file := cmd.PersistentFlags().StringP("file", "f", defaultUsersFile, "users `file`, as users.file in murderd.toml names it")
	cmd.AddCommand(newUserSet(file), newUserPasswd(file), newUserRemove(file), newUserList(c, file),
		newUserTest(c), newUserForget(c), newUserApp(c))
	return cmd
}

func newUserSet(file *string) *cobra.Command {
	var u auth.User
	var form string
	cmd := &cobra.Command{
		Use: "set NAME", Aliases: []string{"add"}, Short: "Add a user, or replace everything that is known about one", Args: cobra.ExactArgs(1),
		Long: "The password is asked for, or is the first line of standard input. Running nodes notice the change.",
		RunE: func(cmd *cobra.Command, args []string) error {
			u.Name = strings.TrimSpace(args[0])
			return setPassword(cmd, *file, u, form)
		},
	}
	f := cmd.Flags()
	formFlag(cmd, &form)
	f.StringSliceVar(&u.Groups, "groups", nil, "`groups` that ACLs may name as group:NAME")
	f.BoolVar(&u.Admin, "admin", false, "sees all mailboxes, may act as anybody")
	f.BoolVar(&u.Proxy, "proxy", false, "may act as any user who is no administrator")
	return cmd
}

func formFlag(cmd *cobra.Command, form *string) {
	cmd.Flags().StringVar(form, "form", pwhash.FormScramSHA256, "`form` of the hash: scram-sha-256 (serves every mechanism), argon2id or bcrypt (PLAIN and LOGIN only)")
}

func newUserPasswd(file *string) *cobra.Command {
	var form string
	cmd := &cobra.Command{
		Use: "passwd NAME", Short: "Give a user another password; groups and rights stay", Args: cobra.ExactArgs(1),
		Long: "The password is asked for, or is the first line of standard input. Running nodes notice the change.",
		RunE: func(cmd *cobra.Command, args []string) error {
			var u auth.User
			found := false
			same := canonical(*file)
			id, err := same(args[0])
			if err != nil {
				return usageError{err}
			}
			err = eachUser(cmd, *file, func(known auth.User) {
				if other, err := same(known.Name); err == nil && other == id && !found {
					u, found = known, true
				}
			})
			switch {
			case err != nil:
				return err
			case !found:
				return fmt.Errorf("no user %s in %s: murderctl user add makes one", args[0], *file)
			}
			return setPassword(cmd, *file, u, form)
		},
	}
	formFlag(cmd, &form)
	return cmd
}

func setPassword(cmd *cobra.Command, file string, u auth.User, form string) error {
	password, err := readPassword(cmd, u.Name)
	if err != nil {
		return err
	}
	if u.Password, err = pwhash.New(form, password); err != nil {
		return usageError{err}
	}
	return noFolder(file, auth.SetUser(file, canonical(file), u))
}

// noFolder says what helps if a file cannot be made because there is no folder for it.
func noFolder(file string, err error) error {
	dir := filepath.Dir(file)
	if _, missing := os.Stat(dir); !errors.Is(err, os.ErrNotExist) || !errors.Is(missing, os.ErrNotExist) {
		return err
	}
	return fmt.Errorf("%s cannot be made, as there is no directory %s: make it, or name the file of the frontend with --file", file, dir)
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
		return "", errors.New("the password on standard input is no text in UTF-8")
	}
	line, _, _ = strings.Cut(string(text), "\n")
	if line == "" {
		return "", errors.New("no password on standard input")
	}
	return line, nil
}

func newUserRemove(file *string) *cobra.Command {
	return &cobra.Command{
		Use: "remove NAME", Short: "Remove a user from the file; the mailboxes stay", Args: cobra.ExactArgs(1),
		RunE: func(_ *cobra.Command, args []string) error { return auth.RemoveUser(*file, canonical(*file), args[0]) },
	}
}

func newUserList(c *ctl, file *string) *cobra.Command {
	return &cobra.Command{
		Use: "list", Short: "List the users of the file", Args: cobra.NoArgs,
		RunE: func(cmd *cobra.Command, _ []string) error {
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
}
