package daemon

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
		Use: "import --imapd-conf FILE --cyrus-conf FILE", Short: "Convert the configuration of a Cyrus frontend, backend or MUPDATE master", Args: cobra.NoArgs,
		Long: "Prints the configuration, or with --write creates a new file. Passwords go into separate files, which\n" +
			"only --write creates. Run it on the Cyrus host if you can: ports are looked up in /etc/services.\n\n" +
			"Standard error lists every option and service flag as translated, irrelevant to the role, or with a\n" +
			"note on what changes. Read the notes: some describe access rules that are no longer enforced. Where\n" +
			"services disagree about access and share one key here, the strictest value is used.\n\n" +
			"For a master, pass each backend's imapd.conf with --backend, so that it can log in as before.",
		Example: "  murderd config import --imapd-conf /etc/imapd.conf --cyrus-conf /etc/cyrus.conf --write /etc/murder/murderd.toml\n" +
			"  murderd config import --imapd-conf master.conf --cyrus-conf master-cyrus.conf --backend be1.conf --backend be2.conf=3.4",
	}
	f := cmd.Flags()
	imapd := f.String("imapd-conf", hostImapdConf, "Cyrus's options `file`")
	cyrus := f.String("cyrus-conf", "", "Cyrus's services `file`; without it, the usual services and ports are assumed")
	version := f.String("cyrus-version", "", "`version` of the Cyrus that uses these files; needed before 3.0, which has other defaults")
	to := f.String("write", "", "`file` to create instead of printing the configuration")
	backends := f.StringArray("backend", nil, "a backend's imapd.conf `file`, optionally with its Cyrus version (FILE=3.4); repeatable")
	secrets := f.String("secrets", "/etc/murder/secrets", "`directory` for password files")
	cmd.RunE = func(cmd *cobra.Command, _ []string) error {
		if *version != "" && !cyrusimport.IsVersion(*version) {
			return usageError{fmt.Errorf("--cyrus-version: %q is not a version of Cyrus: write one such as 2.4", *version)}
		}
		options, err := cyrusimport.ReadIMAPDConf(*imapd)
		if err != nil {
			return err
		}
		if len(options) == 0 {
			fmt.Fprintln(cmd.ErrOrStderr(), *imapd+": has no options")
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
		}
		none := !slices.ContainsFunc(services, func(s cyrusimport.Service) bool { return s.Section == "" })
		if none && *cyrus != "" {
			fmt.Fprintln(cmd.ErrOrStderr(), *cyrus+": names no service, so the usual ports are assumed")
		}
		if none && len(*backends) > 0 {
			services = append(services, cyrusimport.Service{Name: "mupdate", Program: "mupdate", Listen: "3905", Master: true})
		}
		source := importSource{file: *imapd, options: options, version: *version}
		in, err := cyrusimport.Translate(cyrusimport.WithDefaultsOf(*version, options), services, *secrets)
		if err != nil {
			return err
		}
		if len(*backends) > 0 {
			if !in.Config.Votes() {
				return usageError{fmt.Errorf("%s describes no MUPDATE master (its role is %s): use --backend only with a master's file", *imapd, in.Config.Node.Role)}
			}
			source.backends, err = readBackends(*backends)
			if err != nil {
				return err
			}
			if err := in.AddBackends(source.backends, *secrets, net.LookupHost); err != nil {
				return err
			}
		}
		if err := source.checkRelease(cmd.Context(), &in); err != nil {
			return err
		}
		in.Complete()
		var text bytes.Buffer
		fmt.Fprintf(&text, "# Generated from %s by murderd config import.\n", *imapd)
		if len(in.Later) > 0 {
			fmt.Fprintf(&text, "#\n# Once tls.cert_file and tls.key_file name a certificate:\n#   %s\n\n", strings.Join(in.Later, "\n#   "))
		}
		if err := in.Config.Dump(&text, true, false); err != nil {
			return err
		}
		for _, line := range in.Report() {
			fmt.Fprintln(cmd.ErrOrStderr(), line)
		}
		if *to == "" && len(in.Secrets) > 0 {
			fmt.Fprintln(cmd.ErrOrStderr(), "passwords belong in "+strings.Join(slices.Sorted(maps.Keys(in.Secrets)), ", ")+": --write creates these files")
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
			return nil, usageError{fmt.Errorf("--backend %s: %q is no version of Cyrus: write one such as 3.4", arg, version)}
		}
		options, err := cyrusimport.ReadIMAPDConf(file)
		if err != nil {
			return nil, err
		}
		if len(options) == 0 {
			return nil, fmt.Errorf("%s: has no options", file)
		}
		files = append(files, cyrusimport.Backend{Options: options, Version: version})
	}
	return files, nil
}

func writeImported(to string, text []byte, secrets map[string]string) error {
	if _, err := os.Lstat(to); !errors.Is(err, os.ErrNotExist) {
		return fmt.Errorf("%s already exists: choose another file, or move it away", to)
	}
	for _, path := range slices.Sorted(maps.Keys(secrets)) {
		if _, err := atomicfile.Target(path); err != nil {
			return err
		}
		if have, err := os.ReadFile(path); err == nil && strings.TrimRight(string(have), "\r\n") != secrets[path] {
			return fmt.Errorf("%s contains a different password, so nothing was written: choose another directory with --secrets, or move the file away", path)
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
