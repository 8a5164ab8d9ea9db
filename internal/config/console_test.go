package config

import (
	"strings"
	"testing"
)

func TestConsoleNeedsTLSOffLoopback(t *testing.T) {
	_, err := Parse([]byte("[console]\nlisten = [\":7405\"]\n"), "murderd.toml")
	if err == nil || !strings.Contains(err.Error(), "console.listen") || !strings.Contains(err.Error(), "certificate") {
		t.Errorf("got %v", err)
	}
}

// The Exim example had port 7405 before the console.
func TestDefaultConsoleYieldsItsPort(t *testing.T) {
	c := Default(Frontend)
	if len(c.ConsoleAddrs()) != 1 {
		t.Errorf("by default the console listens at %q", c.ConsoleAddrs())
	}
	c.Socketmap.Tables = map[string]Table{"mailbox": {Listen: []string{"127.0.0.1:7405"}}}
	if got := c.ConsoleAddrs(); got != nil {
		t.Errorf("the console listens at %q", got)
	}
}
