package daemon

import (
	"bytes"
	"errors"
	"fmt"
	"io/fs"
	"slices"

	"github.com/spf13/cobra"

	"murder/internal/clidoc"
	"murder/internal/config"
	"murder/internal/config/advice"
	"murder/internal/textfile"
)

func newConfig() *cobra.Command {
	cmd := &cobra.Command{Use: "config", Short: "Check, print and generate the configuration"}
	cmd.AddCommand(newConfigCheck(), newConfigDump(), newConfigExample(), newConfigImport(), newConfigReference())
	cmd.Example = clidoc.FirstExamples(cmd.Commands())
	return cmd
}

func newConfigCheck() *cobra.Command {
	cmd := &cobra.Command{
		Use: "check", Short: "Report every error in the configuration file", Args: cobra.NoArgs,
		Long: "When run as root, it checks file permissions for the user that murderd runs as: the one in its\n" +
			"systemd unit, or --user.\n\n" +
			"Until an upgrade from 0.6.0 or earlier is finalized, it also queries the running murderd. It then names\n" +
			"the keys that must be set because their defaults have changed, and the backends whose certificates\n" +
			"this release would refuse. It sends them no password.",
		Example: "  murderd config check\n" +
			"  murderd config check --config new.toml --ask",
	}
	file := configFlag(cmd)
	ask := cmd.Flags().Bool("ask", false, "also query each LDAP directory, SQL database and OIDC issuer, and check the backends' certificates")
	other := cmd.Flags().String("for", "", "report the keys that this older `version` does not support, before a downgrade")
	as := cmd.Flags().String("user", "", "`user` that murderd runs as; by default the one in "+unitName)
	cmd.RunE = func(cmd *cobra.Command, _ []string) error {
		note, err := judgeAs(*as)
		if err != nil {
			return usageError{err}
		}
		if note != "" {
			fmt.Fprintln(cmd.ErrOrStderr(), note)
		}
		c, tolerated, err := examine(*file)
		if err != nil {
			return err
		}
		if *ask {
			if err := askSources(cmd.Context(), c, cmd.OutOrStdout()); err != nil {
				return err
			}
		}
		if len(tolerated) > 0 {
			return fmt.Errorf("murderd starts with this configuration, but ignores the keys that it does not know:\n%w", tolerated)
		}
		if problems := unwritable(c); len(problems) > 0 {
			return fmt.Errorf("murderd cannot run with this configuration:\n%w", errors.Join(problems...))
		}
		if text, err := textfile.ReadSmall(*file); err == nil && len(bytes.TrimSpace(text)) == 0 {
			fmt.Fprintln(cmd.ErrOrStderr(), *file+": is empty, so every key has its default")
		}
		for _, note := range slices.Concat(advice.Notes(c, canonical(&c.Namespace)), ldapNotes(c, *ask), openFilesNotes(c)) {
			if errors.Is(note, textfile.ErrTooLarge) {
				return note
			}
			fmt.Fprintln(cmd.ErrOrStderr(), note)
		}
		if *other != "" {
			unknown, err := config.UnknownTo(*other, *file)
			if err != nil {
				return err
			}
			if len(unknown) > 0 {
				return fmt.Errorf("before you downgrade this node to version %s, remove these keys and restore the settings that they replaced:\n%w", *other, unknown)
			}
		}
		if err := checkFiles(c); err != nil {
			return fmt.Errorf("the configuration cannot be used: %w", err)
		}
		verdict := "good"
		if *other == "" {
			warnOfOldCluster(cmd.Context(), c, cmd.ErrOrStderr())
			warned, err := checkBackends(cmd.Context(), c, *ask, cmd.ErrOrStderr())
			if err := errors.Join(err, checkNewDefaults(cmd.Context(), c, *file)); err != nil {
				return err
			}
			if warned {
				verdict = "valid, but read the warnings about backends"
			}
		}
		if len(advice.CertificateNotes(c)) > 0 {
			verdict = "valid, but a certificate needs renewal"
		}
		_, err = fmt.Fprintf(cmd.OutOrStdout(), "%s: %s (node %s, role %s)\n", *file, verdict, c.Node.ID, c.Node.Role)
		return err
	}
	return cmd
}

// load reads the file and turns a failure into something to act on.
func load(file string) (*config.Config, error) {
	c, _, err := examine(file)
	return c, err
}

// examine is load, and also returns what does not keep murderd from starting.
func examine(file string) (c *config.Config, tolerated config.Problems, err error) {
	c, tolerated, err = config.Examine(file)
	var problems config.Problems
	switch {
	case errors.As(err, &problems):
		err = fmt.Errorf("the configuration cannot be used:\n%w", problems)
	case errors.Is(err, fs.ErrPermission):
		err = fmt.Errorf("%w: %s must be able to read it (chgrp, chmod g+r)", err, whoami())
	case errors.Is(err, fs.ErrNotExist):
		err = fmt.Errorf("%w; \"murderd config example\" writes a template", err)
	}
	return c, tolerated, err
}

func newConfigDump() *cobra.Command {
	cmd := &cobra.Command{
		Use: "dump", Short: "Print the effective configuration, without secrets", Args: cobra.NoArgs,
		Example: "  murderd config dump --changed",
	}
	file := configFlag(cmd)
	changed := cmd.Flags().Bool("changed", false, "only keys that differ from their defaults")
	cmd.RunE = func(cmd *cobra.Command, _ []string) error {
		c, err := load(*file)
		if err != nil {
			return err
		}
		return c.Dump(cmd.OutOrStdout(), *changed, false)
	}
	return cmd
}

func newConfigExample() *cobra.Command {
	cmd := &cobra.Command{
		Use: "example", Short: "Print a sample configuration with every key and its default", Args: cobra.NoArgs,
		Example: "  murderd config example --role frontend >murderd.toml",
	}
	role := cmd.Flags().String("role", config.Coordinator, "coordinator, frontend, both or agent")
	cmd.RunE = func(cmd *cobra.Command, _ []string) error {
		switch *role {
		case config.Coordinator, config.Frontend, config.Both, config.Agent:
			return config.Example(cmd.OutOrStdout(), *role)
		}
		return usageError{fmt.Errorf("unknown role %q: want coordinator, frontend, both or agent", *role)}
	}
	return cmd
}

func newConfigReference() *cobra.Command {
	cmd := &cobra.Command{Use: "reference", Short: "Write docs/reference/config.md", Args: cobra.NoArgs, Hidden: true}
	brief := cmd.Flags().Bool("brief", false, "do not repeat the keys that two tables share")
	cmd.RunE = func(cmd *cobra.Command, _ []string) error { return config.Reference(cmd.OutOrStdout(), *brief) }
	return cmd
}
