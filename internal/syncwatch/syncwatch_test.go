package syncwatch

import (
	"errors"
	"net"
	"os"
	"os/exec"
	"runtime"
	"strings"
	"testing"
	"time"
)

func TestPolicy(t *testing.T) {
	// Each letter is an observation, and they are as far apart as the patience.
	for _, c := range []struct{ name, states, want string }{
		{"brief gaps", "cmcdcmdc", "........"},
		{"reloads that do not help", "mmmmmmmm", ".R.R...R"},
		{"a reload that has helped", "cmmccmm", "..R...R"},
		{"no connection", "cdddc", "..SS."},
		{"no entry", "uuu", "..."},
	} {
		var p policy
		got, now := "", time.Now()
		for _, letter := range c.states {
			now = now.Add(patience)
			got += string(".RS"[p.observe(state(strings.IndexRune("umdc", letter)), now)])
		}
		if got != c.want {
			t.Errorf("%s: got %s, want %s", c.name, got, c.want)
		}
	}
}

func TestWantsClient(t *testing.T) {
	for entry, want := range map[string]bool{
		`s cmd="sync_client -R -L"`:                  true,
		`s cmd="/usr/sbin/cyrus sync_client -r"`:     true,
		`#s cmd="sync_client -R -L"`:                 false,
		`s cmd="sync_client -R -n backup"`:           false,
		"s cmd=\"sync_client -R\"\nhalf cmd=\"typed": false,
	} {
		if got := wantsClient("DAEMON {\n" + entry + "\n}\n"); got != want {
			t.Errorf("%s: got %v", entry, got)
		}
	}
}

func TestOnlyTCPCountsAsAConnection(t *testing.T) {
	if runtime.GOOS != "linux" {
		t.Skip("needs /proc")
	}
	for network, address := range map[string]string{"tcp": "127.0.0.1:0", "unix": t.TempDir() + "/s"} {
		ln, err := net.Listen(network, address)
		if err != nil {
			t.Fatal(err)
		}
		defer ln.Close()
		socket, err := ln.(interface{ File() (*os.File, error) }).File()
		if err != nil {
			t.Fatal(err)
		}
		defer socket.Close()

		child := exec.Command("sh", "-c", "echo; read line")
		child.ExtraFiles = []*os.File{socket}
		in, _ := child.StdinPipe()
		out, _ := child.StdoutPipe()
		if err := child.Start(); err != nil {
			t.Fatal(err)
		}
		out.Read(make([]byte, 1))

		if got := mayBeConnected(child.Process.Pid); got != (network == "tcp") {
			t.Errorf("with a %s socket: got %v", network, got)
		}
		in.Close()
		child.Wait()
	}
}

func TestStartingMasterIsLeftAlone(t *testing.T) {
	if runtime.GOOS != "linux" {
		t.Skip("needs /proc")
	}
	conf := t.TempDir() + "/cyrus.conf"
	if err := os.WriteFile(conf, []byte("DAEMON {\n sync cmd=\"sync_client -R\"\n}\n"), 0o600); err != nil {
		t.Fatal(err)
	}

	for handler, want := range map[string]state{"": unwanted, "trap : HUP;": missing} {
		child := exec.Command("sh", "-c", handler+"echo; read line", "sh", "-M", conf)
		child.Args[0] = "master"
		in, _ := child.StdinPipe()
		out, _ := child.StdoutPipe()
		if err := child.Start(); err != nil {
			t.Fatal(err)
		}
		out.Read(make([]byte, 1))

		if got, err := (&master{Process: child.Process}).observe(); got != want || err != nil {
			t.Errorf("with %q: got the state %d, %v", handler, got, err)
		}
		in.Close()
		child.Wait()
	}
}

func TestCheckReload(t *testing.T) {
	dir := t.TempDir()
	err := errors.Join(os.Mkdir(dir+"/libexec", 0o700), os.Mkdir(dir+"/sbin", 0o700), os.Symlink("libexec/master", dir+"/cyrmaster"))
	for name, mode := range map[string]os.FileMode{"libexec/master": 0o700, "libexec/imapd": 0o700, "sbin/sync_client": 0o700, "sbin/text": 0o600} {
		err = errors.Join(err, os.WriteFile(dir+"/"+name, nil, mode))
	}
	if err != nil {
		t.Fatal(err)
	}

	conf := dir + "/cyrus.conf"
	args := []string{dir + "/cyrmaster", "-M", conf}
	for _, c := range []struct {
		section, program string
		safe             bool
	}{
		{"SERVICES", "imapd", true},
		{"SERVICES", "nntpd", false},
		{"DAEMON", "sync_client", true},
		{"DAEMON", dir + "/sbin/sync_client", true},
		{"DAEMON", dir + "/sync_client", false},
		{"DAEMON", "text", false},
		{"EVENTS", "missing", true},
	} {
		if err := os.WriteFile(conf, []byte(c.section+" {\ns cmd="+c.program+"\n}\n"), 0o600); err != nil {
			t.Fatal(err)
		}
		if err := checkReload(args, time.Now().Add(time.Hour)); (err == nil) != c.safe {
			t.Errorf("%+v: got %v", c, err)
		}
		if err := checkReload(args, time.Now().Add(-time.Hour)); err == nil {
			t.Errorf("%+v: a file that is newer than the master would be loaded", c)
		}
	}
}

func TestStartTime(t *testing.T) {
	if runtime.GOOS != "linux" {
		t.Skip("needs /proc")
	}
	before, child := time.Now(), exec.Command("true")
	if err := child.Start(); err != nil {
		t.Fatal(err)
	}
	defer child.Wait()

	if got := startTime(child.Process.Pid); got.Before(before) || time.Until(got) > 2*time.Second {
		t.Errorf("got %v for a process started at %v", got, before)
	}
}
