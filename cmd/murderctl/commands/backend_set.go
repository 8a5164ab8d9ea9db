package commands

import (
	"encoding/pem"
	"errors"
	"fmt"
	"reflect"
	"slices"
	"strings"
	"time"

	"github.com/spf13/cobra"

	"murder/cluster/admin"
	"murder/cluster/backends"
	"murder/cmd/murderctl/output"
	"murder/internal/textfile"
)

func newBackendSet(c *ctl) *cobra.Command {
	cmd := &cobra.Command{
		Use: "set BACKEND", Short: "Change a backend's address, zone, weight or trusted certificates", Args: cobra.ExactArgs(1),
		Long: "The change reaches all nodes at once. An empty value or 0 restores the default. A key in the\n" +
			"backend's own entry in a configuration file takes precedence.\n\n" +
			"A certificate is shown first, and trusted only with --yes or a matching --fingerprint. Compare it\n" +
			"with \"openssl x509 -noout -fingerprint -sha256 -in FILE\" on the backend.",
		Example: "  murderctl backend set be2.example.org --host 192.0.2.12 --weight 3\n" +
			"  murderctl backend set be2.example.org --fetch-certificate",
	}
	change, yes, f := backendFlags(cmd), yesFlag(cmd), cmd.Flags()
	fetch := f.Bool("fetch-certificate", false, "trust the certificate that the backend presents")
	file := f.String("certificate", "", "trust the first certificate in this `file`: the backend's own, or its CA's")
	expected := f.String("fingerprint", "", "trust the certificate without --yes if it has this `SHA-256` fingerprint")
	distrust := f.StringArray("distrust", nil, "stop trusting the certificate whose `fingerprint` begins like this")
	dropNames := f.StringArray("drop-name", nil, "release a former `servername` that the backend no longer uses")
	cmd.RunE = func(cmd *cobra.Command, args []string) error {
		req := change(args[0])
		req.Distrust, req.DropNames = *distrust, *dropNames
		switch {
		case *fetch && *file != "":
			return usageError{errors.New("give either --fetch-certificate or --certificate")}
		case *fetch && (req.Host != nil || req.IMAP != nil || req.TLS != nil):
			return usageError{errors.New("the certificate is fetched from the stored address: set --host, --imap and --tls first")}
		case *fetch || *file != "":
			der, err := c.confirmCertificate(cmd, args[0], *file, given(cmd, "fingerprint", expected), *yes)
			if err != nil {
				return err
			}
			req.Trust = [][]byte{der}
		case f.Changed("fingerprint"):
			return usageError{errors.New("--fingerprint needs --fetch-certificate or --certificate")}
		case reflect.DeepEqual(req, admin.BackendChange{Server: req.Server, By: req.By}):
			return usageError{fmt.Errorf("nothing to change; \"%s --help\" lists the settings", cmd.CommandPath())}
		}
		list, err := post(c, cmd, backends.Set, req)
		if err != nil {
			return err
		}
		b := list.Backends[0]
		t := output.Table{Head: []string{"SETTING", "VALUE", "SOURCE", "NODES"}, Foot: pendingNote(b)}
		for _, key := range settingKeys {
			for _, s := range settingsOf(b, key) {
				t.Row(s.Key, s.Value, s.Source, strings.Join(s.Nodes, ","))
				if s.Source == "file" && (f.Changed(key) || key == "trust" && req.Trust != nil) {
					cmd.PrintErrf("warning: %s is also set in the configuration file of %s, which takes precedence\n", key, join(s.Nodes...))
				}
			}
		}
		if b.Zone != "" {
			t.Row("zone", b.Zone, "registry", "")
		}
		printNotes(cmd, nil, list.Missing)
		return c.show(cmd, b, t)
	}
	return c.reportsChange(cmd, func(args []string) (bool, error) {
		if *fetch || *file != "" {
			return false, usageError{errors.New("--check compares no certificates: murderctl backend list -o wide shows the trusted ones")}
		}
		req := change(args[0])
		req.Distrust, req.DropNames = *distrust, *dropNames
		result, err := post(c, cmd, backends.CheckSet, req)
		return result.Changed, err
	})
}

// confirmCertificate shows the certificate in file, or the one that the backend presents, and returns it if the operator
// has accepted it.
func (c *ctl) confirmCertificate(cmd *cobra.Command, server, file string, expected *string, yes bool) (der []byte, err error) {
	var cert admin.BackendCertificate
	if file != "" {
		cert, err = readCertificate(file)
	} else {
		cert, err = post(c, cmd, backends.FetchCertificate, admin.BackendChange{Server: server})
	}
	switch {
	case err != nil:
		return nil, err
	case time.Now().After(cert.Expires):
		return nil, fmt.Errorf("the certificate expired on %s: renew it first", cert.Expires.Format(time.DateOnly))
	}
	summary := fmt.Sprintf("frontends will trust this certificate for %s, and send their password to the server that has its key:\n"+
		"  subject  %q\n  issuer   %q\n  expires  %s\n  SHA-256  %s", server, cert.Subject, cert.Issuer, cert.Expires.Format(time.DateOnly), cert.Fingerprint)
	if expected == nil {
		plan := admin.Plan{Subject: server, Summary: summary, Fingerprint: cert.Fingerprint, Changes: []admin.Change{{Action: "trust", Name: server}}}
		return cert.DER, c.confirm(cmd, yes, &plan, cert)
	}
	if backends.NormalizeFingerprint(*expected) != backends.NormalizeFingerprint(cert.Fingerprint) {
		return nil, fmt.Errorf("nothing was done: the certificate's SHA-256 fingerprint is %s, not %q", cert.Fingerprint, *expected)
	}
	cmd.PrintErrln(summary)
	return cert.DER, nil
}

// readCertificate reads DER, or the first certificate of a PEM file. A private key in the file stays on this host.
func readCertificate(file string) (admin.BackendCertificate, error) {
	der, err := textfile.ReadRaw(file)
	if err != nil {
		return admin.BackendCertificate{}, err
	}
	text, _ := textfile.Decode(der) // DER is no text
	for block, rest := pem.Decode(text); block != nil; block, rest = pem.Decode(rest) {
		if block.Type == "CERTIFICATE" {
			der = block.Bytes
			break
		}
	}
	cert, err := backends.DescribeCertificate(der)
	if err != nil {
		return cert, fmt.Errorf("%s has no certificate in PEM or DER: %w", file, err)
	}
	return cert, nil
}

var settingKeys = []string{"host", "imap", "lmtp", "pop3", "sieve", "nntp", "http", "tls", "trust", "weight", "drain", "login"}

func settingsOf(b admin.Backend, key string) []admin.BackendSetting {
	return slices.DeleteFunc(slices.Clone(b.Settings), func(s admin.BackendSetting) bool { return s.Key != key })
}

func pendingNote(b admin.Backend) string {
	if b.Pending == "" {
		return ""
	}
	return b.Server + " gets no new users yet: " + b.Pending
}

// addSettingColumns extends the table of backend list, which has a row for each backend, by each value and its source.
func addSettingColumns(t *output.Table, list []admin.Backend) {
	for _, key := range settingKeys {
		t.Head = append(t.Head, strings.ToUpper(key))
	}
	t.Head = append(t.Head, "FORMER NAMES")
	for i, b := range list {
		for _, key := range settingKeys {
			var cell []string
			settings := settingsOf(b, key)
			for _, s := range settings {
				if len(settings) > 1 {
					s.Source += " on " + strings.Join(s.Nodes, ",")
				}
				cell = append(cell, s.Value+" ("+s.Source+")")
			}
			t.Rows[i] = append(t.Rows[i], strings.Join(cell, "; "))
		}
		t.Rows[i] = append(t.Rows[i], strings.Join(b.FormerNames, ","))
	}
}
