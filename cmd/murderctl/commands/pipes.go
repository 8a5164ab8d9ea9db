package commands

import (
	"context"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"os"

	"github.com/spf13/cobra"
	"golang.org/x/term"

	"murder/cmd/murderctl/output"
	"murder/internal/atomicfile"
)

// stdio in place of a file name is standard input or output.
const stdio = "-"

func isStream(path string) bool { return path == stdio || atomicfile.IsStream(path) }

// writeStream opens a path for which isStream is true, and lets fill write to it.
func writeStream(cmd *cobra.Command, path string, fill func(io.Writer) error) error {
	_, err := interruptible(cmd.Context(), func() (_ struct{}, err error) {
		w := cmd.OutOrStdout()
		if path != stdio {
			var f *os.File
			if f, err = atomicfile.OpenStream(path); err != nil {
				return struct{}{}, err
			}
			defer func() { err = errors.Join(err, f.Close()) }()
			w = f
		}
		if err = fill(w); err == nil {
			err = syncStored(w)
		}
		return struct{}{}, err
	})
	return err
}

// syncStored flushes a file or a block device, which may report a full or failing disk only then.
func syncStored(w io.Writer) error {
	f, ok := w.(*os.File)
	if !ok {
		return nil
	}
	info, err := f.Stat()
	if err == nil && (info.Mode().IsRegular() || info.Mode().Type() == fs.ModeDevice) {
		return f.Sync()
	}
	return err
}

// readInput decodes a file, a pipe or standard input.
func readInput[T any](cmd *cobra.Command, path string, decode func(io.Reader) (T, error)) (T, error) {
	return interruptible(cmd.Context(), func() (value T, err error) {
		r := cmd.InOrStdin()
		if path != stdio {
			f, err := os.Open(path)
			if err != nil {
				return value, err
			}
			defer f.Close()
			r = f
		}
		if value, err = decode(r); err != nil {
			err = fmt.Errorf("reading %s: %w", path, err)
		}
		return value, err
	})
}

// interruptible abandons f on a signal, after which the program exits. A call that waits for the other end of a pipe cannot
// be canceled.
func interruptible[T any](ctx context.Context, f func() (T, error)) (T, error) {
	var value, none T
	done := make(chan error, 1)
	go func() {
		var err error
		value, err = f()
		done <- err
	}()
	select {
	case err := <-done:
		return value, err
	case <-ctx.Done():
		return none, context.Cause(ctx)
	}
}

func isTerminal(w io.Writer) bool {
	f, ok := w.(*os.File)
	return ok && term.IsTerminal(int(f.Fd()))
}

// sameFile reports whether two writers lead to one file or pipe.
func sameFile(a, b io.Writer) bool {
	stat := func(w io.Writer) (info fs.FileInfo) {
		if f, ok := output.Unescaped(w).(*os.File); ok {
			info, _ = f.Stat() // nil equals nothing
		}
		return info
	}
	return os.SameFile(stat(a), stat(b))
}
