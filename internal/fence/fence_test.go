package fence

import (
	"net"
	"path/filepath"
	"strings"
	"testing"
)

func TestRun(t *testing.T) {
	configured := []string{"/bin/sh", "-c", `test "$0" = be1 || { echo "no switch for $0"; exit 3; }`}
	socket := filepath.Join(t.TempDir(), "s")
	l, err := net.Listen("unix", socket)
	if err != nil {
		t.Fatal(err)
	}
	defer l.Close()
	go func() {
		for conn, err := l.Accept(); err == nil; conn, err = l.Accept() {
			if err := Serve(t.Context(), conn, conn, configured); err != nil {
				t.Error(err)
			}
			conn.Close()
		}
	}()
	for _, c := range []struct {
		name, socket, server string
		argv                 []string
		byHelper             bool
		failure              string
	}{
		{"by the helper", socket, "be1", configured, true, ""},
		{"its failure", socket, "be2", configured, true, "no switch for be2"},
		{"an option for a name", socket, "--all", configured, true, "not a host name"},
		{"another program", socket, "be1", []string{"/bin/true"}, false, ""},
		{"no helper", "", "be2", configured, false, "exit status 3"},
	} {
		byHelper, err := Run(t.Context(), c.socket, c.argv, c.server)
		if byHelper != c.byHelper || (err == nil) != (c.failure == "") || err != nil && !strings.Contains(err.Error(), c.failure) {
			t.Errorf("%s: by the helper: %v, %v", c.name, byHelper, err)
		}
	}
}
