package migration

import (
	"io"
	"log/slog"
	"testing"
	"time"

	"murder/cluster/admin"
)

// A master whose streams keep breaking is spared further dumps. One that restarts with its restored map is followed at once.
func TestPauseAfterDumps(t *testing.T) {
	t.Parallel()
	for _, refused := range []bool{false, true} {
		g := &Gate{Host: Host{Log: slog.New(slog.DiscardHandler)}}
		g.phase.Name = admin.PhaseFollow
		for range dumpsInARow {
			g.dumps = append(g.dumps, time.Now())
			g.streamLost(io.EOF, &receiver{dump: newDump(0), refused: refused, begun: time.Now()})
		}
		if pause := g.streamLost(io.EOF, &receiver{dump: newDump(0)}); (pause == reconnectSoon) != refused {
			t.Errorf("dumps refused: %v; the pause is %v", refused, pause)
		}
	}
}
