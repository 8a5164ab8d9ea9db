package socketmap

import (
	"testing"

	"murder/internal/mbox"
	"murder/lmtp"
)

// failingOver has a fence on be1 that never ends.
type failingOver struct {
	*directory
	running bool
}

type fencedView struct{ view }

func (fencedView) Fenced(server mbox.Server) bool { return server == "be1" }

func (d failingOver) View() mbox.View         { return fencedView{d.entries} }
func (d failingOver) Expedite(mbox.Name) bool { return d.running }

func TestLookupsDoNotWaitForAFailover(t *testing.T) {
	for _, c := range []struct {
		running     bool
		table, want string
	}{
		{true, "mailbox", "OK alice@x"},
		{true, "transport", "OK lmtp:unix:/run/lmtp"},
		{true, "transport-proxy", "OK lmtp:unix:/run/lmtp"},
		{false, "mailbox", "TEMP mailbox directory unavailable"},
		{false, "transport", "TEMP mailbox directory unavailable"},
	} {
		s, dir := fixture(t)
		var err error
		if s.cfg.Resolver, err = lmtp.NewResolver(lmtp.ResolverConfig{Directory: failingOver{dir, c.running}}); err != nil {
			t.Fatal(err)
		}

		if got := s.ask(t.Context(), c.table, "alice@x").socketmap(); got != c.want {
			t.Errorf("%+v: got %q", c, got)
		}
	}
}
