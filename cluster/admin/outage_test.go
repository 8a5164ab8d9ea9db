package admin

import (
	"io"
	"net"
	"strings"
	"syscall"
	"testing"
	"time"

	"murder/internal/backend"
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

func TestEachCauseHasItsStep(t *testing.T) {
	for err, want := range map[error]string{
		&net.DNSError{IsNotFound: true}: "backend set be1 --host",
		&net.DNSError{}:                 "on f1, check the name servers",
		backend.ErrLoop:                 "backend set be1 --host",
		backend.ErrHung:                 "host is up",
		io.EOF:                          "journalctl",
		syscall.ECONNREFUSED:            "Cyrus is running",
		syscall.EHOSTUNREACH:            "the route",
		syscall.ENETUNREACH:             "the route",
		syscall.EADDRNOTAVAIL:           "on f1, check for free local ports",
		syscall.EPERM:                   "on f1, check whether a firewall",
	} {
		down := BackendStatus{Node: "f1", Service: "imap", State: BackendDown, Verdict: VerdictDown, LastError: backend.Cause(err)}
		b := Backend{Server: "be1", Services: []BackendStatus{down}}
		if got := b.Health().Steps[0].String(); !strings.Contains(got, want) {
			t.Errorf("%s: got %q, want %q", down.LastError, got, want)
		}
	}
}

func TestOneStoppedServiceLeadsToCyrussLog(t *testing.T) {
	b := Backend{Server: "be1", Services: []BackendStatus{
		{Node: "f1", Service: "imap", State: BackendUp, Verdict: VerdictUp},
		{Node: "f1", Service: "lmtp", State: BackendDown, Verdict: VerdictDown, LastError: "connection refused", LastAt: time.Unix(60, 0)},
	}}
	if step := b.Health().Steps[0]; !strings.HasPrefix(step.Command, "journalctl") {
		t.Errorf("got %+v", step)
	}
}
