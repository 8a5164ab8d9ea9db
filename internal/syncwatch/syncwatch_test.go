package syncwatch

import (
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
		{"an entry that the master has not read", "uummmcmm", ".......R"},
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
