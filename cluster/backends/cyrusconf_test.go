package backends

import (
	"strings"
	"testing"

	"murder/internal/cyrusconf"
)

func TestChooseMUPDATEServer(t *testing.T) {
	for _, c := range []struct {
		given, stored         string
		agents                bool
		server, timeout, note string
	}{
		{"", "", false, "c1:3905", "7", "single coordinator"},
		{"", "all:3905", false, "all:3905", "7", ""},
		{"", "", true, "127.0.0.1:3905", "30", "need an agent"},
		{"", "all:3905", true, "127.0.0.1:3905", "30", "need an agent"},
		{"all:3905", "all:3905", true, "all:3905", "7", ""},
		{"", "[::1]:4000", true, "[::1]:4000", "30", "need an agent"},
		{"localhost:3905/tls", "", false, "localhost:3905/tls", "30", "need an agent"},
	} {
		server, note := chooseMUPDATEServer(c.given, c.stored, "c1:3905", c.agents)
		lines := cyrusconf.RenderOptions(cyrusconf.Server{MUPDATEServer: server}.Options())
		if server != c.server || !strings.Contains(lines, "client_timeout: "+c.timeout+"\n") || !strings.Contains(note, c.note) || (note == "") != (c.note == "") {
			t.Errorf("%+v: got %s, note %q, and:\n%s", c, server, note, lines)
		}
	}
}
