package cyrusimport

import (
	"bytes"
	"errors"
	"os"
	"path/filepath"
	"strconv"
	"strings"
	"testing"

	"github.com/pelletier/go-toml/v2"

	"murder/internal/config"
	"murder/test/kit/seed"
)

// FuzzImport takes an imapd.conf and a cyrus.conf, separated by a form feed. Whatever can be read must give a configuration
// that can be written and parsed, a report that names every option, and secrets only in the directory for them.
func FuzzImport(f *testing.F) {
	const (
		frontend = "admins: cyrus\nvirtdomains: userid\ndefaultdomain: example.org\nproxy_authname: murder\nproxy_password: secret\n" +
			"be1_password: other\ntimeout: 1h30m\nmaxmessagesize: 64M\nimap_allowplaintext: no\nsasl_mech_list: PLAIN \\\n LOGIN\nserverlist: be1 be2\n"
		master  = "admins: cyrus murder\nmupdate_connections_max: 1024\ntls_server_cert: /a.pem\n\fSERVICES {\n mupdate cmd=\"mupdate -m\" listen=3905\n}\n"
		backend = "mupdate_server: m.example.org:3905\nmupdate_authname: be1\nmupdate_password: x\nproxyservers: murder\npartition-default: /spool\n\f"
	)
	seed.Corpus(f, 300, ":=\"{}#\\ \t\r\n-_/.9\xff", frontend+"\f"+frontendServices, frontend, master, backend+twoServices)
	before := lookupPort
	lookupPort = func(_, name string) (int, error) {
		port, err := strconv.ParseUint(name, 10, 16)
		return int(port), err
	}
	f.Cleanup(func() { lookupPort = before })
	dir := f.TempDir()
	f.Fuzz(func(t *testing.T, data []byte) {
		imapdConf, cyrusConf, _ := bytes.Cut(data, []byte("\f"))
		if bytes.Contains(imapdConf, []byte("@")) && strings.Contains(strings.ToLower(string(imapdConf)), "nclude") {
			return // it would read files of this machine
		}
		file := filepath.Join(dir, "imapd.conf")
		if err := os.WriteFile(file, imapdConf, 0o600); err != nil {
			t.Fatal(err)
		}
		options, err := ReadIMAPDConf(file)
		services, servicesErr := ReadCyrusConf(bytes.NewReader(cyrusConf))
		if errors.Join(err, servicesErr) != nil {
			return
		}
		in, err := Translate(options, services, "/secrets")
		if err != nil {
			return
		}
		report := strings.Join(in.Report(), "\n")
		for _, o := range options {
			if !strings.Contains(report, o.Key) {
				t.Errorf("the report does not name %q:\n%s", o.Key, report)
			}
		}
		for path := range in.Secrets {
			if filepath.Dir(path) != "/secrets" {
				t.Errorf("a secret would be written to %q", path)
			}
		}
		var written bytes.Buffer
		if err := in.Config.Dump(&written, true, false); err != nil {
			t.Fatal(err)
		}
		if err := toml.Unmarshal(written.Bytes(), new(config.Config)); err != nil {
			t.Errorf("%v in\n%s", err, &written)
		}
	})
}
