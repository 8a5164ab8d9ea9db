package harness

import (
	"context"
	"os"
	"os/signal"
	"syscall"
	"testing"
	"time"
)

// Interruptible returns a context that ends at a signal, or a minute before the test's timeout. Either would otherwise end
// the process without its cleanup, and leave containers running.
func Interruptible(t *testing.T) context.Context {
	// go test gets the signal too, and its exit closes our standard output.
	signal.Notify(make(chan os.Signal, 1), syscall.SIGPIPE)
	ctx, stop := signal.NotifyContext(context.Background(), os.Interrupt, syscall.SIGTERM, syscall.SIGHUP)
	t.Cleanup(stop)
	if deadline, ok := t.Deadline(); ok {
		ctx, stop = context.WithDeadline(ctx, deadline.Add(-time.Minute))
		t.Cleanup(stop)
	}
	return ctx
}
