package lmtp

import (
	"testing"
	"time"

	"murder/internal/mbox"
)

func TestConnectionsTakeTurns(t *testing.T) {
	h, _, _ := two(t, func(c *hostConfig) {
		c.Limits.BackendConns = 2
		c.Rotate = func(server mbox.Server) bool { return server == "be1" }
	})
	useForATurn := func(server mbox.Server) *client {
		p := h.pools.of(server)
		c, err := p.get(t.Context(), false, false)
		if err != nil {
			t.Fatal(err)
		}
		c.turnEnds = time.Time{}
		p.put(c)
		return c
	}
	replacement := func(old *client) *client {
		for range 20 { // after a slow login, the old connection gets another turn
			if c := useForATurn("be1"); c != old {
				return c
			}
		}
		t.Fatal("a connection is used beyond its turn")
		return nil
	}

	first := useForATurn("be1")
	second := replacement(first)
	if first.conn.Closed() {
		t.Error("a connection was closed without a rest")
	}
	if third := replacement(second); third == first || !first.conn.Closed() || second.conn.Closed() {
		t.Error("the full pool did not replace the connection that had rested longest")
	}

	only := useForATurn("be2")
	if useForATurn("be2") != only {
		t.Error("the connection to a backend without a replica was replaced")
	}
}
