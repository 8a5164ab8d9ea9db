package daemon

import (
	"net"
	"testing"
)

// Clients are sent to the backends by those listeners only that are named, however their addresses are written.
func TestRefers(t *testing.T) {
	for _, c := range []struct {
		on   bool
		only []string
		at   string
		want bool
	}{
		{false, nil, "127.0.0.1:143", false},
		{true, nil, "127.0.0.1:143", true},
		{true, []string{"127.0.0.1:143"}, "127.0.0.1:143", true},
		{true, []string{"127.0.0.1:993"}, "127.0.0.1:143", false},
		{true, []string{":993", ":143"}, "[::]:143", true},
		{true, []string{"0.0.0.0:143"}, "[::]:143", true},
		{true, []string{"[::1]:143"}, "[::]:143", false},
		{true, []string{"localhost:143"}, "127.0.0.1:143", true},
	} {
		at, err := net.ResolveTCPAddr("tcp", c.at)
		if err != nil {
			t.Fatal(err)
		}
		refers := refers(c.on, c.only)
		if got := refers != nil && refers(at); got != c.want {
			t.Errorf("%v %q at %s: %v", c.on, c.only, c.at, got)
		}
	}
}
