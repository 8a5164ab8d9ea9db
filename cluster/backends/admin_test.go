package backends

import (
	"bufio"
	"errors"
	"fmt"
	"net"
	"strings"
	"testing"

	"murder/fsm"
	"murder/internal/backend"
	"murder/internal/mbox"
)

// agreeable starts an IMAP server that greets with a name and accepts every command.
func agreeable(t *testing.T, name mbox.Server) backend.Settings {
	ln, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { ln.Close() })
	go func() {
		for {
			conn, err := ln.Accept()
			if err != nil {
				return
			}
			fmt.Fprintf(conn, "* OK [CAPABILITY IMAP4rev1 SASL-IR AUTH=PLAIN] %s server ready\r\n", name)
			for lines := bufio.NewScanner(conn); lines.Scan(); {
				tag, _, _ := strings.Cut(lines.Text(), " ")
				fmt.Fprintf(conn, "%s OK [CAPABILITY IMAP4rev1] done\r\n", tag)
			}
			conn.Close()
		}
	}()
	s := backend.Settings{Host: "127.0.0.1", TLS: backend.NoTLS, Authname: "mover", Password: "secret"}
	s.Ports = map[backend.Service]int{backend.IMAP: ln.Addr().(*net.TCPAddr).Port}
	return s
}

func TestAdminDial(t *testing.T) {
	r := newRegistry(t, 4)
	for _, b := range []fsm.Backend{{Name: "active"}, {Name: "returned", Fence: fsm.Returned}, {Name: "fenced", Fence: fsm.Fenced},
		{Name: "renamed", FormerNames: []mbox.Server{"former"}}, {Name: "misnamed"}} {
		if err := r.host.Propose(t.Context(), fsm.PutBackend{Backend: b}); err != nil {
			t.Fatal(err)
		}
	}
	greetings := map[mbox.Server]mbox.Server{"renamed": "former", "misnamed": "active"}
	r.SetAdmin(AdminSettings{Authname: "mover", Named: []mbox.Server{"configured"},
		Resolve: func(_ *fsm.View, server mbox.Server) (backend.Settings, error) {
			if other, ok := greetings[server]; ok {
				server = other
			}
			return agreeable(t, server), nil
		}})
	for server, want := range map[mbox.Server][3]string{
		"active":     {"ok", "ok", "ok"},
		"configured": {"ok", "ok", "ok"},
		"renamed":    {"ok", "ok", "ok"},
		"returned":   {"fenced", "ok", "ok"},
		"fenced":     {"fenced", "fenced", "ok"},
		"be1":        {"unnamed", "unnamed", "unnamed"}, // only the map has it
		"misnamed":   {"misnamed", "misnamed", "misnamed"},
	} {
		for _, reach := range []Reach{ReachInService, ReachReturned, ReachFenced} {
			c, err := r.Admin(reach).Dial(t.Context(), server)
			got := fmt.Sprint(err)
			switch {
			case err == nil:
				got = "ok"
				c.Close()
			case errors.Is(err, backend.ErrFenced):
				got = "fenced"
			case errors.Is(err, ErrNotNamed):
				got = "unnamed"
			case errors.As(err, new(*MisnamedError)):
				got = "misnamed"
			}
			if got != want[reach] {
				t.Errorf("%s with reach %d: %s, want %s", server, reach, got, want[reach])
			}
		}
	}
}
