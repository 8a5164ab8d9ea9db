package safety

import (
	"log/slog"
	"regexp"
	"testing"
)

// RecoveredPanic matches what our servers, net/http and internal/locate report when they recover from a panic.
var RecoveredPanic = regexp.MustCompile(`runtime/debug\.Stack\(\)|http2?: panic serving|reading the map: panic`)

// Logger returns l, or if that is nil, a logger that fails the test when a server recovers from a panic. The client sees only
// a temporary failure then.
func Logger(t testing.TB, l *slog.Logger) *slog.Logger {
	if l != nil {
		return l
	}
	return slog.New(slog.NewTextHandler(panicWriter{t}, &slog.HandlerOptions{Level: slog.LevelWarn}))
}

type panicWriter struct{ t testing.TB }

func (w panicWriter) Write(record []byte) (int, error) {
	if RecoveredPanic.Match(record) {
		w.t.Errorf("%s", record)
	}
	return len(record), nil
}
