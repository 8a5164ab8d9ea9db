package admin

import (
	"strings"
	"testing"
)

func TestOneFrontendsWrongPassword(t *testing.T) {
	refused := BackendStatus{Node: "f1", Service: "imap", State: BackendRefused, Verdict: VerdictMisconfigured, Hint: "saslpasswd2",
		LastError: "logging in to be1: the backend refuses our login: backend is not available: authentication failure"}
	b := Backend{Server: "be1", Services: []BackendStatus{refused}}
	if h := b.Health(); h.Steps[0].Action != refused.Hint || h.Cause != "authentication failure" {
		t.Errorf("alone: %+v", h)
	}
	b.Services = append(b.Services, BackendStatus{Node: "f2", Service: "imap", State: BackendUp, Verdict: VerdictUp})
	if h := b.Health(); strings.Contains(h.Steps[0].Action, refused.Hint) || !strings.Contains(h.Steps[0].Action, "of f1") {
		t.Errorf("with a frontend that works: %+v", h)
	}
}
