// Package advice finds likely mistakes in a valid configuration and in the files that it names.
package advice

import (
	"errors"
	"fmt"
	"io/fs"
	"os/user"
	"slices"
	"strings"

	"murder/internal/auth"
	"murder/internal/config"
	"murder/internal/textfile"
)

// Notes checks the users, groups, certificate and password files, and the login rules. canonical converts a user
// name to its internal form.
func Notes(c *config.Config, canonical func(string) (string, error)) (notes []error) {
	var accounts []auth.Account
	if text, err := textfile.Read(c.Users.File); c.Users.File != "" && err == nil {
		users, complaints := auth.ReadUsers(text, c.Users.File, canonical)
		notes = append(notes, complaints...)
		accounts = users.Accounts()
		if users.Len() == 0 {
			notes = append(notes, fmt.Errorf("%s: no user in this file can log in; create one with \"murderctl user add\"", c.Users.File))
		}
	} else if errors.Is(err, textfile.ErrTooLarge) {
		notes = append(notes, fmt.Errorf("murderd will not start: %w", err))
	}
	if text, err := textfile.Read(c.Users.GroupsFile); c.Users.GroupsFile != "" && err == nil {
		_, complaints := auth.ReadGroups(text, c.Users.GroupsFile, canonical)
		notes = append(notes, complaints...)
	} else if errors.Is(err, textfile.ErrTooLarge) {
		notes = append(notes, fmt.Errorf("murderd will not start: %w", err))
	}
	return slices.Concat(notes, CertificateNotes(c), loginNotes(c, canonical, accounts), SecretNotes(c), BootstrapNotes(c), fenceNotes(c), proxyNotes(c, user.Lookup))
}

// SecretNotes names files without a password, and passwords with a blank at an end: it counts, and is rarely meant.
func SecretNotes(c *config.Config) (notes []error) {
	files := []string{c.Backends.Default.PasswordFile, c.Migration.PasswordFile, c.Move.PasswordFile}
	for _, b := range c.Backends.Servers {
		files = append(files, b.PasswordFile)
	}
	for _, id := range c.MUPDATE.Identities {
		files = append(files, id.PasswordFile, id.SecondPasswordFile)
	}
	slices.Sort(files)
	for _, file := range slices.Compact(files) {
		secret, err := textfile.Secret(file)
		switch {
		case file == "" || errors.As(err, new(*fs.PathError)):
		case err != nil:
			notes = append(notes, fmt.Errorf("no password: %w", err))
		case strings.TrimSpace(secret) != secret:
			notes = append(notes, fmt.Errorf("%s:1: the password begins or ends with a space, which counts as part of it", file))
		}
	}
	return notes
}
