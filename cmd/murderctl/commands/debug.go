package commands

import (
	"archive/tar"
	"bytes"
	"compress/gzip"
	"errors"
	"fmt"
	"io"
	"maps"
	"path"
	"slices"
	"time"

	"github.com/spf13/cobra"

	"murder/cluster/admin"
	"murder/cmd/murderctl/output"
	"murder/internal/atomicfile"
	"murder/internal/safejson"
)

// debugResult is the output of murderctl debug.
type debugResult struct {
	File    string            `json:"file"`
	Files   []string          `json:"files"`
	Missing map[string]string `json:"missing"`
}

func newDebug(c *ctl) *cobra.Command {
	cmd := &cobra.Command{
		Use: "debug [FILE]", Short: "Write an archive of diagnostics for a bug report", Args: cobra.MaximumNArgs(1),
		Long: "Collects the status, findings and events, and each node's metrics, settings, stacks and profiles.\n" +
			"It needs no quorum, and skips nodes that do not respond within --timeout. Only a coordinator can\n" +
			"collect the files of other nodes. The archive has no passwords or keys, but it names hosts, users\n" +
			"and mailboxes. The default FILE is murder-debug-TIME.tar.gz, and \"-\" is standard output.",
		Example: "  murderctl debug\n" +
			"  murderctl debug report.tar.gz --cpu-seconds 20",
	}
	seconds := cmd.Flags().Int("cpu-seconds", 2, "length of the CPU profiles, 1 to 20 `seconds`")

	cmd.RunE = func(cmd *cobra.Command, args []string) error {
		if *seconds < 1 || *seconds > admin.MaxProfileSeconds {
			return usageError{fmt.Errorf("--cpu-seconds %d: want 1 to %d", *seconds, admin.MaxProfileSeconds)}
		}
		file := "murder-debug-" + time.Now().UTC().Format("20060102-150405") + ".tar.gz"
		if len(args) > 0 {
			file = args[0]
		}
		client, err := c.client()
		if err != nil {
			return usageError{err}
		}
		defer client.Close()

		d := diagnostics{client: client, timeout: c.timeout, cpuSeconds: *seconds, files: map[string][]byte{}, missing: map[string]string{}}
		if err := d.collect(cmd.Context()); err != nil {
			return err
		}
		if isStream(file) { // a report could end up in the same stream, and the archive has missing.txt
			return writeStream(cmd, file, func(w io.Writer) error { return pipeArchive(w, d.files) })
		}
		if _, err := atomicfile.Write(file, 0o600, func(w io.Writer) error { return writeArchive(w, d.files) }); err != nil {
			return err
		}

		cmd.PrintErr(string(d.files[missingFile]))
		result := debugResult{File: file, Files: slices.Sorted(maps.Keys(d.files)), Missing: d.missing}
		var t output.Table
		t.Row(file)
		return c.show(cmd, result, t)
	}
	return cmd
}

func pipeArchive(w io.Writer, files map[string][]byte) error {
	if isTerminal(w) {
		return usageError{errors.New("the archive is binary and is not written to a terminal: redirect the output, or name a file")}
	}
	return writeArchive(w, files)
}

func writeArchive(w io.Writer, files map[string][]byte) error {
	compressed := gzip.NewWriter(w)
	archive := tar.NewWriter(compressed)
	now := time.Now().Truncate(time.Second)

	for _, name := range slices.Sorted(maps.Keys(files)) {
		data := printableFile(name, files[name])
		if err := archive.WriteHeader(&tar.Header{Name: "murder-debug/" + name, Mode: 0o600, Size: int64(len(data)), ModTime: now}); err != nil {
			return err
		}
		if _, err := archive.Write(data); err != nil {
			return err
		}
	}
	return errors.Join(archive.Close(), compressed.Close())
}

// printableFile escapes control characters, because the recipient of an archive reads it on a terminal.
func printableFile(name string, data []byte) []byte {
	switch path.Ext(name) {
	case ".pprof":
		return data
	case ".json":
		return safejson.Escape(data)
	}

	var text bytes.Buffer
	_, _ = output.Escaped(&text).Write(data) // a buffer does not fail
	return text.Bytes()
}
