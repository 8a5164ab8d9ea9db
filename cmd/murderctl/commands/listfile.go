package commands

import (
	"errors"
	"fmt"
	"io"

	"github.com/spf13/cobra"

	"murder/internal/userlist"
)

// listFlag lets a command take its names from a file instead of its arguments.
func listFlag(cmd *cobra.Command) *string {
	path := cmd.Flags().String("file", "", "text or CSV `file` with the names, instead of arguments; - is standard input")
	cmd.Args = func(_ *cobra.Command, args []string) error {
		if (len(args) == 0) == (*path == "") {
			return errors.New("give either names, or a list with --file")
		}
		return nil
	}
	return path
}

// readList returns the rows of the file, if there is one, or else the arguments.
func readList(cmd *cobra.Command, path string, args []string, optional ...userlist.Column) (list userlist.List, err error) {
	if path == "" {
		for _, name := range args {
			list.Rows = append(list.Rows, userlist.Row{Name: name})
		}
		return list, nil
	}

	list, err = readInput(cmd, path, func(r io.Reader) (userlist.List, error) { return userlist.Read(r, optional...) })
	if err != nil {
		return list, listRefused(path, err)
	}
	for _, note := range list.Notes {
		cmd.PrintErrf("%s: %s\n", path, note)
	}
	return list, nil
}

// listRefused introduces the problems of a file.
func listRefused(path string, err error) error {
	if path == "" {
		return err
	}
	return fmt.Errorf("%s: nothing was changed:\n%w", path, err)
}
