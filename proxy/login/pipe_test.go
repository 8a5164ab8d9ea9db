package login

import (
	"io"
	"net"
	"sync/atomic"
	"testing"
	"testing/synctest"
)

// With Nagle's algorithm, a backend sends the next part of a response only when the last one is acknowledged.
func TestLegAcknowledgesBeforeItWaits(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		near, far := net.Pipe()
		acked := make(chan struct{}, 1)
		go func() {
			defer far.Close()
			for _, part := range []string{"one ", "two"} {
				<-acked
				io.WriteString(far, part)
			}
		}()

		got, err := io.ReadAll(&leg{Conn: near, last: new(atomic.Int64), ack: func() { acked <- struct{}{} }})
		if string(got) != "one two" || err != nil {
			t.Errorf("got %q, %v", got, err)
		}
	})
}
