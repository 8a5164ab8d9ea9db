package commands

import (
	"context"
	"errors"
	"slices"
	"strings"

	"github.com/spf13/cobra"
	"github.com/spf13/pflag"

	"murder/cluster/admin"
	"murder/internal/mbox"
)

// The placeholders, in a command's usage line or in a flag's help, whose values resolveNames converts.
var (
	backendPlaceholders = []string{"BACKEND", "BACKENDS", "REPLICA"}
	mailboxPlaceholders = []string{"MAILBOX"}
)

// typedName is an argument, or a value of a flag, that names a backend or a mailbox.
type typedName struct {
	text string
	set  func(string)
}

// resolveNames replaces the names of backends and mailboxes on the command line by those that the cluster uses. It runs
// before every command. A name that the node does not know stays as it was typed, for the command to report; so do
// all names if the node is older or unreachable. It fails only for a name with two readings.
func (c *ctl) resolveNames(cmd *cobra.Command, args []string) (ambiguous error) {
	// Such a command's route resolves the name, and must get it as it was typed.
	takesUsers := strings.Contains(cmd.Use, "USER")

	var backends, mailboxes []typedName
	add := func(placeholder, text string, set func(string)) {
		switch placeholder = strings.ToUpper(placeholder); {
		case text == "":
		case slices.Contains(backendPlaceholders, placeholder):
			backends = append(backends, typedName{text, set})
		case slices.Contains(mailboxPlaceholders, placeholder) && !takesUsers:
			mailboxes = append(mailboxes, typedName{text, set})
		}
	}
	for i, placeholder := range placeholders(cmd, len(args)) {
		add(placeholder, args[i], func(name string) { args[i] = name })
	}
	cmd.Flags().Visit(func(f *pflag.Flag) {
		placeholder, _ := pflag.UnquoteUsage(f)
		list, ok := f.Value.(pflag.SliceValue)
		if !ok {
			add(placeholder, f.Value.String(), func(name string) { _ = f.Value.Set(name) }) // a string takes any value
			return
		}
		values := slices.Clone(list.GetSlice())
		for i := range values {
			add(placeholder, values[i], func(name string) { values[i] = name; _ = list.Replace(values) })
		}
	})
	if len(backends)+len(mailboxes) == 0 {
		return nil
	}
	// A command that changes things must not take a mistyped shared folder for a user.
	typed := admin.TypedNames{Backends: texts(backends), Mailboxes: texts(mailboxes), Users: cmd.Flags().Lookup("yes") == nil}
	_ = c.ask(cmd, func(ctx context.Context, client *admin.Client) error {
		known, err := admin.ResolveNames.Call(ctx, client, typed)
		if err != nil || len(known.Backends) != len(backends) || len(known.Mailboxes) != len(mailboxes) {
			return err
		}
		all := slices.Concat(backends, mailboxes)
		for i, name := range slices.Concat(known.Backends, known.Mailboxes) {
			if name != "" {
				all[i].set(name)
			} else if i < len(backends) {
				c.unknownBackends = append(c.unknownBackends, all[i].text)
			}
		}

		for i, name := range known.Mailboxes {
			if why := known.Ambiguous[mailboxes[i].text]; why != "" && name == "" {
				ambiguous = errors.Join(ambiguous, errors.New(why))
			} else if why != "" {
				cmd.PrintErrf("warning: %s; this shows the first\n", why)
			}
		}
		return nil
	})
	return ambiguous
}

func texts(names []typedName) (list []string) {
	for _, name := range names {
		list = append(list, name.text)
	}
	return list
}

// placeholders returns what the usage line of a command calls its first n arguments.
func placeholders(cmd *cobra.Command, n int) (list []string) {
	words := strings.FieldsFunc(cmd.Use, func(r rune) bool { return strings.ContainsRune(" []{}|", r) })[1:]
	for i := 0; i < len(words) && len(list) < n; i++ {
		if name, isFlag := strings.CutPrefix(words[i], "--"); isFlag {
			if f := cmd.Flags().Lookup(name); f != nil && f.NoOptDefVal == "" {
				i++
			}
			continue
		}
		word, repeats := strings.CutSuffix(words[i], "...")
		list = append(list, word)
		for repeats && len(list) < n {
			list = append(list, word)
		}
	}
	return list
}

// nothingFound is the text below an empty list. A mistyped backend must not look like an empty one, in any format.
func (c *ctl) nothingFound(cmd *cobra.Command, what string) string {
	for _, name := range c.unknownBackends {
		cmd.PrintErrf("there is no backend %q: murderctl backend list shows their names\n", name)
	}
	return "no " + what + " found"
}

// internalPattern converts a pattern or a prefix that has "user/" or characters outside ASCII, which no user's mailbox
// in the map has.
func internalPattern(typed string) string {
	if strings.HasPrefix(typed, "user/") {
		typed = strings.NewReplacer(".", "^", "/", ".").Replace(typed)
	}
	if encoded, err := mbox.EncodeUTF7(typed); err == nil && strings.ContainsFunc(typed, func(r rune) bool { return r > '~' }) {
		return encoded
	}
	return typed
}
