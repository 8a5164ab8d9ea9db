//go:build cyrus

// Package configmerge runs real Cyrus with the files that internal/cyrusconf/merge produces.
package configmerge

import (
	"crypto/tls"
	"encoding/base64"
	"net"
	"net/textproto"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"strings"
	"testing"
	"time"

	"murder/internal/cyrusconf"
	"murder/internal/cyrusconf/merge"
	"murder/internal/fileplan"
	"murder/internal/mbox"
	"murder/test/cyrus"
)

func must(t *testing.T, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}

func TestCyrusAcceptsMergedFiles(t *testing.T) {
	cyrus.Require(t, "unshare", "ip", "openssl")
	packaged := cyrus.PackagedConf(t)

	// The files listen on the standard ports of all addresses, so the test needs its own network.
	if os.Getenv("MURDER_OWN_NETWORK") == "" {
		cmd := exec.Command("unshare", "--net", "sh", "-c", `ip link set lo up && exec "$@"`, "sh", os.Args[0], "-test.v", "-test.run=^"+t.Name()+"$")
		cmd.Env = append(os.Environ(), "MURDER_OWN_NETWORK=1")
		out, err := cmd.CombinedOutput()
		t.Logf("%s", out)
		must(t, err)
		return
	}

	for name, dir := range map[string]string{"debian": packaged, "fedora": "testdata/fedora", "custom": "testdata/custom"} {
		t.Run(name, func(t *testing.T) {
			rig, err := cyrus.New(cyrus.Options{Backends: 1, Master: true, Users: []string{"mover", "u1"}})
			must(t, err)
			t.Cleanup(func() {
				if t.Failed() {
					t.Log(rig.Logs(40))
				}
				rig.Close()
			})
			n, master := rig.Node("be1"), rig.Node("mupdate")
			must(t, master.Start())
			install(t, n, dir)

			want := cyrusconf.Server{
				Name: n.Server, Namespace: &mbox.Namespace{Alt: name != "debian", Dot: name == "debian"},
				MUPDATEServer: master.Addr(cyrus.MupdatePort), MUPDATE: cyrusconf.Login{Name: "murder", Password: rig.Password()},
				Admin: cyrusconf.Login{Name: "mover", Password: rig.Password()},
				TLS:   cyrusconf.TLS{Cert: n.Dir() + "/cert.pem", Key: n.Dir() + "/key.pem"},
				Paths: cyrusconf.Paths{ImapdConf: n.Dir() + "/imapd.conf", Push: "/bin/true"},
			}
			join(t, n, want)
			want.Replication = &cyrusconf.Replication{}
			join(t, n, want)
			if again := join(t, n, want); !again.Empty() {
				t.Errorf("a repeated run changes:\n%s", again.Diff())
			}

			checkOptions(t, n)
			must(t, n.Start())
			checkLogins(t, n, rig.Password(), want.Namespace.Dot)
		})
	}
}

var command = regexp.MustCompile(`cmd="(?:/usr/sbin/cyrus )?(\w+)`)

// install copies a site's files to the node, and changes only paths. Of two -C flags, the last counts.
func install(t *testing.T, n *cyrus.Node, from string) {
	dir := n.Dir()
	paths := strings.NewReplacer("/var/lib/cyrus", dir+"/conf", "/run/cyrus", dir+"/conf", "/var/spool/cyrus/mail", dir+"/spool",
		"/var/spool/cyrus/news", dir+"/spool2", "/var/spool", dir, "/etc/cyrus/", dir+"/", "cyrus expire", "cyrus cyr_expire")
	for _, name := range []string{"imapd.conf", "cyrus.conf", "access.conf", "sieve.conf"} {
		data, err := os.ReadFile(filepath.Join(from, name))
		if os.IsNotExist(err) && name != "imapd.conf" && name != "cyrus.conf" {
			continue
		}
		must(t, err)

		text := command.ReplaceAllString(paths.Replace(string(data)), `cmd="$1 -C `+dir+"/imapd.conf")
		if name == "imapd.conf" {
			text = "sasl_sasldb_path: " + dir + "/conf/sasldb2\n" + text
		}
		path := filepath.Join(dir, name)
		must(t, os.WriteFile(path, []byte(text), 0o644))
		must(t, os.Chown(path, 0, 0))
	}

	_, err := n.Exec("openssl", "req", "-x509", "-newkey", "rsa:2048", "-nodes", "-subj", "/CN="+n.Server, "-keyout", dir+"/key.pem", "-out", dir+"/cert.pem")
	must(t, err)
}

func join(t *testing.T, n *cyrus.Node, want cyrusconf.Server) *fileplan.Plan {
	server, err := merge.Read(n.Dir()+"/imapd.conf", n.Dir()+"/cyrus.conf")
	must(t, err)
	result, err := server.Merge(want, merge.Host{HasMail: true, Installed: merge.InstalledIn("/usr/lib/cyrus/bin")})
	must(t, err)
	if len(result.Conflicts) > 0 {
		t.Fatal(result.Conflicts)
	}

	plan, err := fileplan.New(n.Dir()+"/journal", result.Files)
	must(t, err)
	t.Log(plan.Diff(), strings.Join(result.Notes, "\n"))
	must(t, plan.Apply())
	must(t, plan.Commit())
	return plan
}

// checkOptions compares our reading of the files with Cyrus's. Only one site has overrides for IMAP, which it calls Office.
func checkOptions(t *testing.T, n *cyrus.Node) {
	server, err := merge.Read(n.Dir()+"/imapd.conf", n.Dir()+"/cyrus.conf")
	must(t, err)
	out, err := n.Exec("cyr_info", "-n", "Office", "conf")
	must(t, err)

	for _, name := range []string{"admins", "allowusermoves", "proxyservers", "servername", "mupdate_server", "sync_host", "sievedir", "tls_server_cert"} {
		if line := name + ": " + server.Option(name); !strings.Contains("\n"+out, "\n"+line+"\n") {
			t.Errorf("cyr_info conf lacks %q:\n%s", line, out)
		}
	}
}

func checkLogins(t *testing.T, n *cyrus.Node, password string, dot bool) {
	plain := func(as, user string) string {
		return base64.StdEncoding.EncodeToString([]byte(as + "\x00" + user + "\x00" + password))
	}

	inbox := "user/u2"
	if dot {
		inbox = "user.u2"
	}
	talk(t, n.Addr(cyrus.IMAPPort), "* OK", "a STARTTLS", "a OK", "b AUTHENTICATE PLAIN "+plain("", "mover"), "b OK", "c CREATE "+inbox, "c OK")

	// Only a proxy or an administrator may act as another user.
	for user, reply := range map[string]string{"murder": "b OK", "mover": "b OK", "u1": "b NO"} {
		talk(t, n.Addr(cyrus.IMAPPort), "* OK", "a STARTTLS", "a OK", "b AUTHENTICATE PLAIN "+plain("u2", user), reply)
	}
	for user, reply := range map[string]string{"murder": "235", "u1": "5"} {
		talk(t, n.Addr(cyrus.LMTPPort), "220", "LHLO x", "250 ", "STARTTLS", "220", "LHLO x", "250 ", "AUTH PLAIN "+plain("", user), reply)
	}
	talk(t, n.Addr(cyrus.SyncPort), "* OK", "STARTTLS", "OK", "", "* OK", "AUTHENTICATE PLAIN "+plain("", "mover"), "OK")
	talk(t, n.Addr(cyrus.SievePort), "OK", "STARTTLS", "OK", "", "OK", `AUTHENTICATE "PLAIN" "`+plain("u2", "murder")+`"`, "OK")
	talk(t, n.Addr(cyrus.POP3Port), "+OK", "STLS", "+OK", "AUTH PLAIN "+plain("u2", "murder"), "+OK")
}

// talk takes the start of the greeting, and then pairs of a command, if any, and the start of its reply.
func talk(t *testing.T, addr string, steps ...string) {
	t.Helper()
	conn, err := net.Dial("tcp", addr)
	must(t, err)
	defer conn.Close()
	conn.SetDeadline(time.Now().Add(30 * time.Second))
	text := textproto.NewConn(conn)

	for steps = append([]string{""}, steps...); len(steps) > 0; steps = steps[2:] {
		send, want := steps[0], steps[1]
		if send != "" {
			must(t, text.PrintfLine("%s", send))
		}
		for line := ""; !strings.HasPrefix(line, want); {
			next, err := text.ReadLine()
			if err != nil {
				t.Fatalf("%s: after %q, want %q, got %q and %v", addr, send, want, line, err)
			}
			line = next
		}
		if strings.HasSuffix(send, "TLS") {
			text = textproto.NewConn(tls.Client(conn, &tls.Config{InsecureSkipVerify: true}))
		}
	}
}
