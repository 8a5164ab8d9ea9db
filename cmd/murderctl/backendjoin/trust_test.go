package backendjoin

import (
	"encoding/json"
	"net"
	"net/http"
	"os"
	"reflect"
	"strings"
	"testing"

	"murder/cluster/admin"
	"murder/cluster/backends/enroll"
	"murder/internal/cyrusconf"
	"murder/internal/mbox"
)

// writeJoinedServer creates Cyrus's files in a new working directory.
func writeJoinedServer(t *testing.T) {
	dir := t.TempDir()
	t.Chdir(dir)
	for name, text := range map[string]string{
		"imapd.conf": "configdirectory: /lib\nservername: be1\nmupdate_password: x\n@include: DIR/logins\n",
		"logins":     "admins: cyrus mover\nproxyservers: murder\n",
		"cyrus.conf": "SERVICES {\n pop3 cmd=\"pop3d -C DIR/pop3.conf\" listen=\"110\"\n}\n",
		"pop3.conf":  "configdirectory: /lib\n",
	} {
		if err := os.WriteFile(name, []byte(strings.ReplaceAll(text, "DIR", dir)), 0o644); err != nil {
			t.Fatal(err)
		}
	}
}

func honestSite() enroll.Site {
	return enroll.Site{Cyrus: cyrusconf.Server{Name: "be1", Namespace: &mbox.Namespace{},
		Proxy: cyrusconf.Login{Name: "murder"}, Admin: cyrusconf.Login{Name: "mover"},
		Listen:      cyrusconf.Listen{IMAP: "143", POP3: "110", Sieve: "4190", LMTP: "2003", Sync: "2005"},
		Replication: &cyrusconf.Replication{TimeoutSeconds: 60}}}
}

// siteFromAgent returns what a run without a token accepts of its agent's response.
func siteFromAgent(t *testing.T, response enroll.Site) (enroll.Site, error) {
	ln, err := net.Listen("unix", "agent.sock")
	if err != nil {
		t.Fatal(err)
	}
	defer ln.Close()
	go http.Serve(ln, http.HandlerFunc(func(w http.ResponseWriter, _ *http.Request) {
		json.NewEncoder(w).Encode(response)
	}))

	j := new(Join)
	j.o.Agent, err = admin.NewClient("./agent.sock", nil)
	if err != nil {
		t.Fatal(err)
	}
	defer j.o.Agent.Close()
	j.conf, err = readConfiguration("imapd.conf", "cyrus.conf")
	if err != nil {
		t.Fatal(err)
	}
	err = j.inspectSite(t.Context())
	return j.Site, err
}

func TestAgentChoosesNoProgramOrPassword(t *testing.T) {
	writeJoinedServer(t)
	site := honestSite()
	site.Agent = map[string]string{"node.data_dir": `"/other"`}
	c := &site.Cyrus
	c.Paths = cyrusconf.Paths{Services: "/other", Tools: "/other", ImapdConf: "/other", Run: "/other", Push: "/other"}
	c.Outgoing = cyrusconf.Outgoing{SMTPHost: "other", Sendmail: "/other"}
	c.TLS.Cert, c.TLS.Key, c.MUPDATEServer, c.PushOnce = "/other", "/other", "other:1", true
	c.Admin.Password, c.Proxy.Password, c.MUPDATE.Password = "other", "other", "other"
	c.Replication.Host, c.Replication.Agentless = "other", true

	got, err := siteFromAgent(t, site)
	if err != nil || !reflect.DeepEqual(got, honestSite()) {
		t.Errorf("got %+v, %v", got, err)
	}
}

func TestAgentChoosesNoAccount(t *testing.T) {
	writeJoinedServer(t)
	for refusal, change := range map[string]func(*cyrusconf.Server){
		`"jane", which is not in this server's proxyservers`: func(s *cyrusconf.Server) { s.Proxy.Name = "jane" },
		`"jane", which is not in this server's admins`:       func(s *cyrusconf.Server) { s.Admin.Name = "jane" },
		`"murder", which is not in this server's admins`:     func(s *cyrusconf.Server) { s.Admin.Name = "" },

		`describes "be2"`: func(s *cyrusconf.Server) { s.Name = "be2" },
		"one line":        func(s *cyrusconf.Server) { s.Namespace.UserPrefix = "x\nadmins: jane" },
		"no namespace":    func(s *cyrusconf.Server) { s.Namespace = nil },
		"not a port":      func(s *cyrusconf.Server) { s.Listen.Sync = "/other/socket" },
	} {
		site := honestSite()
		change(&site.Cyrus)
		if _, err := siteFromAgent(t, site); err == nil || !strings.Contains(err.Error(), refusal) {
			t.Errorf("got %v, want %q", err, refusal)
		}
	}
}

func TestEveryCyrusFileMustBeProtected(t *testing.T) {
	for _, name := range []string{"imapd.conf", "logins", "cyrus.conf", "pop3.conf"} {
		writeJoinedServer(t)
		if err := os.Chmod(name, 0o666); err != nil {
			t.Fatal(err)
		}
		_, err := readConfiguration("imapd.conf", "cyrus.conf")
		if err == nil || !strings.Contains(err.Error(), name+" is writable by all users") {
			t.Errorf("%s: %v", name, err)
		}
	}
}
