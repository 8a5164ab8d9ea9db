package config

import (
	"strings"
	"testing"
)

func TestSMTPAuthNeedsAUnixSocketOnAFrontend(t *testing.T) {
	for _, c := range []struct {
		role, socket string
		valid        bool
	}{{Frontend, "/run/murder-mta/auth", true}, {Frontend, "127.0.0.1:12345", false}, {Coordinator, "/run/murder-mta/auth", false}} {
		cfg := Default(c.role)
		cfg.SMTPAuth.Socket = c.socket
		var k checker
		cfg.validateSMTPAuth(&k)
		cfg.validateFrontendListeners(&k)
		if text := k.problems.Error(); strings.Contains(text, "smtp_auth.socket") == c.valid {
			t.Errorf("%+v: %s", c, text)
		}
	}
}
