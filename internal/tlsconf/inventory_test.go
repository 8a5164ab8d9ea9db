package tlsconf

import (
	"crypto/tls"
	"errors"
	"log/slog"
	"os"
	"strings"
	"testing"
	"time"

	"murder/internal/tlsconf/certtest"
)

var quiet = slog.New(slog.DiscardHandler)

func must(t *testing.T, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}

func wantWarnings(t *testing.T, inv *Inventory, want string) {
	t.Helper()
	var got []string
	for _, e := range inv.List() {
		switch {
		case e.Err != nil:
			got = append(got, "error")
		case e.Spare:
			got = append(got, "spare:"+e.Subject)
		case e.Soon():
			got = append(got, e.Subject)
		}
	}
	if strings.Join(got, " ") != want {
		t.Errorf("got warnings %q, want %q", got, want)
	}
}

func serving(t *testing.T, paths Paths) (*Inventory, *Server) {
	t.Helper()
	inv, s := new(Inventory), new(Server)
	must(t, inv.Follow([]Use{{Table: ServerTable, Paths: paths}}))
	files, err := inv.Open(paths)
	must(t, err)
	must(t, s.Serve(files))
	return inv, s
}

func TestExpiryOfFiles(t *testing.T) {
	type certs = []*tls.Certificate
	root, old := certtest.Issue(t, nil, "root", 900), certtest.Issue(t, nil, "old", -1)
	good, middle := certtest.Issue(t, root, "good", 15), certtest.Issue(t, root, "middle", -1)
	below := certtest.Issue(t, middle, "leaf", 90)
	alone := &tls.Certificate{Certificate: below.Certificate[:1], PrivateKey: below.PrivateKey}
	for name, c := range map[string]struct {
		chain, cas certs
		want       string
	}{
		"leaf":                        {certs{certtest.Issue(t, root, "leaf", 13)}, certs{root}, "leaf"},
		"intermediate":                {certs{below}, certs{root}, "middle"},
		"intermediate in the CA file": {certs{alone}, certs{root, middle}, "middle"},
		"unused and expired":          {certs{good, old}, certs{old, root}, ""},
		"only CA":                     {certs{good}, certs{old}, "old"},
		"CA with a successor":         {certs{good}, certs{certtest.Issue(t, nil, "root", 2), root}, ""},
	} {
		t.Run(name, func(t *testing.T) {
			file := certtest.Write(t, t.TempDir()+"/cert", c.chain...)
			inv, _ := serving(t, Paths{file, file, certtest.Write(t, file+".ca", c.cas...)})
			wantWarnings(t, inv, c.want)
		})
	}
}

func TestFailedLoadIsRetried(t *testing.T) {
	first, second := certtest.Issue(t, nil, "first", 3), certtest.Issue(t, nil, "second", 90)
	paths := Paths{Cert: certtest.Write(t, t.TempDir()+"/cert", first), Key: certtest.Write(t, t.TempDir()+"/key", first)}
	inv, s := serving(t, paths)
	var log strings.Builder
	listener := s.TLS()
	want := func(served *tls.Certificate, warnings string) {
		t.Helper()
		for range 2 {
			inv.Refresh(slog.New(slog.NewTextHandler(&log, nil)))
		}
		wantWarnings(t, inv, warnings)
		if serial(t, listener) != served.Leaf.SerialNumber.String() {
			t.Errorf("%s is not served", served.Leaf.Subject)
		}
	}
	certtest.Write(t, paths.Cert, second)
	want(first, "error first")
	certtest.Write(t, paths.Key, second) // with the same size and time
	want(second, "")
	must(t, os.Remove(paths.Key))
	want(second, "error")
	certtest.Write(t, paths.Key, second)
	want(second, "")
	if strings.Count(log.String(), "\n") != 4 {
		t.Errorf("want one line for each change:\n%s", &log)
	}
}

func TestClientCAInUse(t *testing.T) {
	root, staff := certtest.Issue(t, nil, "root", 900), certtest.Issue(t, nil, "staff", 3)
	file := certtest.Write(t, t.TempDir()+"/cert", root)
	inv, s := serving(t, Paths{file, file, certtest.Write(t, file+".ca", root, staff)})
	login := func(ca *tls.Certificate) {
		_, _, err := handshake(t, s.TLS(), &tls.Config{InsecureSkipVerify: true, Certificates: []tls.Certificate{*certtest.Issue(t, ca, "hugo", 1)}})
		must(t, err)
	}
	login(root)
	wantWarnings(t, inv, "spare:staff")
	login(staff)
	wantWarnings(t, inv, "staff")
	certtest.Write(t, file+".ca", root)
	inv.Refresh(quiet)
	wantWarnings(t, inv, "")

	if _, err := Load(Config{CertFile: file, KeyFile: file, RequireClientCert: true}); !errors.Is(err, ErrNoClientCAs) {
		t.Errorf("required certificates without CAs: %v", err)
	}
}

func TestTrust(t *testing.T) {
	root, other := certtest.Issue(t, nil, "root", 900), certtest.Issue(t, nil, "other", 900)
	inv, file := new(Inventory), certtest.Write(t, t.TempDir()+"/ca", other)
	must(t, inv.Follow([]Use{{Table: "db", Paths: Paths{CA: file}}}))
	trust, err := inv.Trust("db", file)
	must(t, err)
	client, server := trust.Client("127.0.0.1"), certtest.Issue(t, root, "db", 2)
	connect := func(client *tls.Config, ok bool) {
		t.Helper()
		if _, _, err := handshake(t, &tls.Config{Certificates: []tls.Certificate{*server}}, client); (err == nil) != ok {
			t.Errorf("%q: %v", client.ServerName, err)
		}
	}
	connect(client, false)
	certtest.Write(t, file, root)
	inv.Refresh(quiet)
	connect(client, true)
	for _, host := range []string{"127.0.0.2", "elsewhere", ""} {
		connect(trust.Client(host), false)
	}
	wantWarnings(t, inv, "db")

	trust.RecheckWith(func() { connect(client, true) })
	inv.Recheck(time.Now())
	server = certtest.Issue(t, root, "db", 90)
	inv.Recheck(time.Now().Add(recheckExpiring))
	wantWarnings(t, inv, "")

	must(t, inv.Follow([]Use{{Table: "db", Paths: Paths{CA: certtest.Write(t, file+"2", other)}}}))
	connect(client, false)
	server = certtest.Issue(t, certtest.Issue(t, other, "middle", -1), "db", 90)
	connect(client, false)
	wantWarnings(t, inv, "middle")
}
