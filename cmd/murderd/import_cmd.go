package main

import (
	"bytes"
	"errors"
	"fmt"
	"io"
	"maps"
	"net"
	"os"
	"path/filepath"
	"slices"
	"strings"

	"github.com/spf13/cobra"

	"murder/internal/atomicfile"
	"murder/internal/config/cyrusimport"
)

func newConfigImport() *cobra.Command {
	cmd := &cobra.Command{
		Use: "import --imapd-conf FILE --cyrus-conf FILE", Short: "Make a configuration of those of a Cyrus frontend or MUPDATE master", Args: cobra.NoArgs,
		Long: "The configuration goes to standard output, or with --write to a file, which must not exist. Every\n" +
			"option that cannot be taken over is named on standard error. Passwords go into files of their own,\n" +
			"which only --write makes. For a master, --backend names the imapd.conf of each backend, which can then sign on as before.",
		Example: "  murderd config import --imapd-conf master.conf --cyrus-conf master-cyrus.conf --backend be1.conf --backend be2.conf=3.4",
	}
	f := cmd.Flags()
	imapd := f.String("imapd-conf", "/etc/imapd.conf", "`file` of options")
	cyrus := f.String("cyrus-conf", "", "`file` of services; without it the usual ports are taken")
	to := f.String("write", "", "`file` to write instead of standard output")
	backends := f.StringArray("backend", nil, "imapd.conf `file` of a backend, with its version of Cyrus behind it if that is known (FILE=3.4); repeatable")
	secrets := f.String("secrets", "/etc/murder/secrets", "`directory` for passwords")
	cmd.RunE = func(cmd *cobra.Command, _ []string) error {
		options, err := cyrusimport.ReadIMAPDConf(*imapd)
		if err != nil {
			return err
		}
		if len(options) == 0 {
			fmt.Fprintln(cmd.ErrOrStderr(), *imapd+": holds no option")
		}
		var services []cyrusimport.Service
		if *cyrus != "" {
			file, err := os.Open(*cyrus)
			if err != nil {
				return err
			}
			defer file.Close()
			if services, err = cyrusimport.ReadCyrusConf(file); err != nil {
				return fmt.Errorf("%s: %w", *cyrus, err)
			}
			if len(services) == 0 {
				fmt.Fprintln(cmd.ErrOrStderr(), *cyrus+": names no service, so the usual ports are taken")
			}
		}
		if len(*backends) > 0 && len(services) == 0 {
			services = []cyrusimport.Service{{Name: "mupdate", Program: "mupdate", Listen: "3905", Master: true}}
		}
		in := cyrusimport.Translate(options, services, *secrets)
		if len(*backends) > 0 {
			if !in.Config.Votes() {
				return usageError{fmt.Errorf("%s is of no MUPDATE master but of a %s: --backend goes with a master's", *imapd, in.Config.Node.Role)}
			}
			files, err := readBackends(*backends)
			if err != nil {
				return err
			}
			in.AddBackends(files, *secrets, net.LookupHost)
		}
		in.Complete()
		var text bytes.Buffer
		fmt.Fprintf(&text, "# Made from %s by murderd config import.\n", *imapd)
		if len(in.Later) > 0 {
			fmt.Fprintf(&text, "#\n# Once tls.cert_file and tls.key_file name a certificate:\n#   %s\n\n", strings.Join(in.Later, "\n#   "))
		}
		if err := in.Config.Dump(&text, true, false); err != nil {
			return err
		}
		for _, note := range in.Notes {
			fmt.Fprintln(cmd.ErrOrStderr(), note)
		}
		if *to == "" && len(in.Secrets) > 0 {
			fmt.Fprintln(cmd.ErrOrStderr(), "passwords are to stand in "+strings.Join(slices.Sorted(maps.Keys(in.Secrets)), ", ")+": --write makes these files")
		}
		if *to == "" {
			_, err := text.WriteTo(cmd.OutOrStdout())
			return err
		}
		return writeImported(*to, text.Bytes(), in.Secrets)
	}
	return cmd
}

func readBackends(args []string) (files []cyrusimport.Backend, err error) {
	for _, arg := range args {
		file, version, _ := strings.Cut(arg, "=")
		if version != "" && !cyrusimport.IsVersion(version) {
			return nil, usageError{fmt.Errorf("--backend %s: %q is no version of Cyrus, such as 3.4", arg, version)}
		}
		options, err := cyrusimport.ReadIMAPDConf(file)
		if err != nil {
			return nil, err
		}
		if len(options) == 0 {
			return nil, fmt.Errorf("%s: holds no option", file)
		}
		files = append(files, cyrusimport.Backend{Options: options, Version: version})
	}
	return files, nil
}

func writeImported(to string, text []byte, secrets map[string]string) error {
	if _, err := os.Stat(to); !errors.Is(err, os.ErrNotExist) {
		return fmt.Errorf("%s exists already: name another file, or move it away", to)
	}
	for _, path := range slices.Sorted(maps.Keys(secrets)) {
		if have, err := os.ReadFile(path); err == nil && strings.TrimRight(string(have), "\r\n") != secrets[path] {
			return fmt.Errorf("%s holds another password, so nothing was written: name another directory with --secrets, or move the file away", path)
		}
	}
	put := func(path string, mode os.FileMode, data []byte) error {
		_, err := atomicfile.Edit(path, mode, func(w io.Writer) error {
			_, err := w.Write(data)
			return err
		})
		return err
	}
	for _, path := range slices.Sorted(maps.Keys(secrets)) {
		if err := atomicfile.MkdirAll(filepath.Dir(path), 0o750); err != nil {
			return err
		}
		if err := put(path, 0o640, []byte(secrets[path]+"\n")); err != nil {
			return err
		}
	}
	return put(to, 0o640, text)
}
