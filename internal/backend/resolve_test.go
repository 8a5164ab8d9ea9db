package backend

import (
	"context"
	"errors"
	"net/netip"
	"testing"
	"testing/synctest"
	"time"

	"murder/internal/network"
)

// A server's name is looked up again after a moment, after a failure, and when it is another one.
func TestAddresses(t *testing.T) {
	asked := 0
	on := &network.Network{LookupFunc: func(_ context.Context, host string) ([]netip.Addr, error) {
		if asked++; host == "nowhere" {
			return nil, errors.New("no such host")
		}
		return []netip.Addr{netip.AddrFrom4([4]byte{127, 0, 0, byte(asked)})}, nil
	}}
	synctest.Test(t, func(t *testing.T) {
		var a addresses
		for i, step := range []struct {
			before func()
			host   string
			want   int // questions so far
		}{
			{nil, "one", 1},
			{func() { time.Sleep(resolvedFor - 1) }, "one", 1},
			{func() { time.Sleep(time.Nanosecond) }, "one", 2},
			{a.forget, "one", 3},
			{nil, "two", 4},
			{nil, "nowhere", 5},
			{nil, "nowhere", 6},
			{nil, "two", 6},
		} {
			if step.before != nil {
				step.before()
			}
			list, err := a.of(t.Context(), on, step.host)
			if (err != nil) != (step.host == "nowhere") || asked != step.want {
				t.Errorf("step %d: %v %v after %d questions, want %d", i+1, list, err, asked, step.want)
			}
		}
	})
}
