//go:build cyrus

// Package configimport checks murderd config import against the manual of the installed Cyrus.
package configimport

import (
	"compress/gzip"
	"io"
	"os"
	"regexp"
	"slices"
	"strings"
	"testing"

	"murder/internal/config"
	"murder/internal/config/cyrusimport"
)

// documentedOptions returns the names of the options in imapd.conf(5).
func documentedOptions(t *testing.T) (names []string) {
	t.Helper()
	file, err := os.Open("/usr/share/man/man5/imapd.conf.5.gz")
	if err != nil {
		t.Fatalf("%v: install cyrus-common with its manual pages", err)
	}
	defer file.Close()
	r, err := gzip.NewReader(file)
	if err != nil {
		t.Fatal(err)
	}
	page, err := io.ReadAll(r)
	if err != nil {
		t.Fatal(err)
	}
	for _, m := range regexp.MustCompile(`(?m)^\\fB([a-z][a-z0-9_\\-]*):\\fP`).FindAllStringSubmatch(string(page), -1) {
		names = append(names, strings.ReplaceAll(m[1], `\`, ""))
	}
	if len(names) < 400 {
		t.Fatalf("found only %d options: has the page's format changed?", len(names))
	}
	return names
}

// Every option, also with a service's prefix, is known, and is translated, irrelevant or reported in every role.
func TestEveryOptionIsAccountedFor(t *testing.T) {
	names := documentedOptions(t)
	t.Logf("%d options", len(names))
	for _, host := range []struct{ role, services string }{
		{config.Frontend, "mupdate cmd=mupdate listen=3905\nmain cmd=imapd listen=143\nin cmd=lmtpd listen=24\nweb cmd=httpd listen=80"},
		{config.Coordinator, `main cmd="mupdate -m" listen=3905`},
		{config.Agent, "main cmd=imapd listen=143"},
	} {
		services, err := cyrusimport.ReadCyrusConf(strings.NewReader("SERVICES {\n" + host.services + "\n}"))
		if err != nil {
			t.Fatal(err)
		}
		for _, name := range names {
			for _, key := range []string{name, "main_" + name} {
				for _, value := range []string{"0", "1"} {
					options := []cyrusimport.Option{{Key: key, Value: value}, {Key: "mupdate_server", Value: "m"}, {Key: "proxyservers", Value: "fe"}, {Key: "mupdate_config", Value: "standard"}}
					in, err := cyrusimport.Translate(options, services, "/secrets")
					if err != nil {
						t.Fatal(err)
					}
					notes := strings.Join(in.Notes, "\n")
					listed := slices.Contains(in.Translated, key) || slices.Contains(in.Irrelevant, key)
					if in.Config.Node.Role != host.role || listed == strings.Contains(notes, ":0: "+key+": ") || strings.Contains(notes, "unknown to Cyrus") {
						t.Errorf("%s, %s: %s:\n%s", host.role, key, value, strings.Join(in.Report(), "\n"))
					}
				}
			}
		}
	}
}
