// Package cyrushost runs the programs of the Cyrus installation on this host.
package cyrushost

import (
	"cmp"
	"context"
	"fmt"
	"io"
	"os/exec"
	"path/filepath"
	"strings"
)

// Tools runs Cyrus's administrative programs. Started by root, they change to Cyrus's user (global.c, cyrus_init).
type Tools struct {
	Dir       string
	ImapdConf string
}

// Args returns the command line of a program.
func (t Tools) Args(program string, args ...string) []string {
	return append([]string{filepath.Join(t.Dir, program), "-C", t.ImapdConf}, args...)
}

// Run returns what a program prints. Secrets belong in input, because an error quotes the arguments.
func Run(ctx context.Context, input string, args ...string) (string, error) {
	return run(ctx, strings.NewReader(input), args)
}

func run(ctx context.Context, input io.Reader, args []string) (string, error) {
	cmd := exec.CommandContext(ctx, args[0], args[1:]...)
	cmd.Stdin, cmd.Dir = input, "/" // Cyrus's user cannot enter root's home
	out, err := cmd.CombinedOutput()
	if err != nil {
		return string(out), fmt.Errorf("%s: %w: %s", strings.Join(args, " "), err, lastLines(string(out)))
	}
	return string(out), nil
}

func lastLines(text string) string {
	lines := strings.Split(strings.TrimSpace(text), "\n")
	return cmp.Or(strings.Join(lines[max(0, len(lines)-3):], "; "), "see the system log")
}
