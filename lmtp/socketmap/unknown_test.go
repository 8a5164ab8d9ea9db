package socketmap

import (
	"testing"

	"murder/internal/backend"
)

func TestMTAIsNotSentToAnUnknownServer(t *testing.T) {
	s, _ := fixture(t)
	s.cfg.Backends = backend.New(backend.Config{Default: backend.Settings{Unknown: true}})
	for table, key := range map[string]string{"transport": "alice@x", "backend": "alice"} {
		if got := s.ask(t.Context(), table, key).socketmap(); got != "TEMP mailbox is on an unknown server" {
			t.Errorf("%s: %q", table, got)
		}
	}
}
