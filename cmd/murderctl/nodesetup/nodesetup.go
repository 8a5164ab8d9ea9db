// Package nodesetup prepares the host of a new coordinator or frontend, for murderctl node setup.
package nodesetup

import (
	"context"
	"crypto/rand"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"os"
	"os/exec"
	"strings"

	"github.com/pelletier/go-toml/v2"

	"murder/internal/atomicfile"
	"murder/internal/config"
	"murder/internal/textfile"
	"murder/internal/tlsconf"
)

type file struct {
	path    string
	content []byte
}

// CreateFiles generates the missing files that a configuration names, and returns their paths. It replaces none.
func CreateFiles(configFile string, newSite bool) (created []string, err error) {
	text, err := textfile.Read(configFile)
	if err != nil {
		return nil, fmt.Errorf("%w: first copy an example or another node's file, as in docs/guides/install.md", err)
	}
	cfg := config.Default(config.Coordinator)
	if err := toml.Unmarshal(text, cfg); err != nil { // config.Parse would refuse the missing files
		return nil, fmt.Errorf("%s: %w; murderd config check shows the line", configFile, err)
	}

	passwords, err := newPasswords(cfg, newSite)
	if err != nil {
		return nil, err
	}
	certificate, err := newCertificate(cfg)
	if err != nil {
		return nil, err
	}

	for _, f := range append(passwords, certificate...) {
		// The directories below /etc/murder give a new file the service's group.
		if _, err := atomicfile.Write(f.path, 0o640, func(w io.Writer) error { _, err := w.Write(f.content); return err }); err != nil {
			return created, err
		}
		created = append(created, f.path)
	}
	return created, nil
}

func newPasswords(cfg *config.Config, newSite bool) (files []file, _ error) {
	if newSite && !cfg.Votes() {
		return nil, fmt.Errorf("only a coordinator can create a cluster, and this node's role is %s: give a token instead", cfg.Node.Role)
	}
	data, _ := os.ReadDir(cfg.Node.DataDir) // a new host may lack it
	hasRun := len(data) > 0

	for _, path := range []string{cfg.Backends.Default.PasswordFile, cfg.Move.PasswordFile} {
		switch {
		case !missing(path):
		case !newSite || hasRun:
			return nil, fmt.Errorf("%s is missing, and the backends would refuse a new password: copy it from a coordinator", path)
		default:
			files = append(files, file{path, []byte(rand.Text() + "\n")})
		}
	}
	return files, nil
}

func newCertificate(cfg *config.Config) ([]file, error) {
	if !missing(cfg.TLS.CertFile) || !missing(cfg.TLS.KeyFile) {
		return nil, nil
	}
	host, err := os.Hostname()
	if err != nil {
		return nil, err
	}

	cert, key, err := tlsconf.SelfSigned(host)
	if cfg.TLS.CertFile == cfg.TLS.KeyFile {
		return []file{{cfg.TLS.KeyFile, append(cert, key...)}}, err
	}
	return []file{{cfg.TLS.KeyFile, key}, {cfg.TLS.CertFile, cert}}, err
}

func missing(path string) bool {
	_, err := os.Lstat(path)
	return path != "" && errors.Is(err, fs.ErrNotExist)
}

// Start checks the configuration, and starts the service now and at each boot.
func Start(ctx context.Context) error {
	for _, args := range [][]string{{"murderd", "config", "check"}, {"systemctl", "enable", "--now", "murderd"}} {
		if out, err := exec.CommandContext(ctx, args[0], args[1:]...).CombinedOutput(); err != nil {
			return fmt.Errorf("%s: %w\n%s", strings.Join(args, " "), err, strings.TrimSpace(string(out)))
		}
	}
	return nil
}
