package openfiles

import (
	"log/slog"
	"net"
	"syscall"
	"testing"
	"time"

	"github.com/prometheus/client_golang/prometheus"
)

var demands = []Demand{{"imap", 1000, 2, false}, {"mupdate", 500, 1, true}, {"lmtp", 100, 3, true}}

type fakeClient struct {
	syscall.RawConn
	err error
}

func (c *fakeClient) Control(func(uintptr)) error { return c.err }

func newBudget(open, limit int) *budget {
	b := &NewGuard(demands, nil, prometheus.NewRegistry()).budget
	b.measure = func() (int, int) { return open, limit }
	return b
}

// fill admits as many clients as it can, one protocol after the other.
func fill(b *budget, c *fakeClient) (admitted [3]int) {
	for i, s := range b.shares {
		for ; admitted[i] < s.Clients; admitted[i]++ {
			if b.notBefore = (time.Time{}); !b.admit(s, c) {
				break
			}
		}
	}
	return admitted
}

func TestShares(t *testing.T) {
	for name, tc := range map[string]struct {
		open, limit int
		want        [3]int
	}{
		"the advised limit admits all":   {30, Needed(demands), [3]int{1000, 500, 100}},
		"users leave some for delivery":  {30, 256, [3]int{80, 8, 8}},
		"other files keep users out":     {224, 256, [3]int{0, 8, 8}},
		"the last ones are for the node": {240, 256, [3]int{}},
	} {
		b := newBudget(tc.open, tc.limit)
		for round := range 2 {
			c := new(fakeClient)
			if got := fill(b, c); got != tc.want {
				t.Errorf("%s, round %d: admitted %v, want %v", name, round, got, tc.want)
			}
			c.err = net.ErrClosed
		}
	}
}

func TestEvictionsPayForAClient(t *testing.T) {
	b := newBudget(30, 256)
	fill(b, new(fakeClient))
	idle := [3]int{3, 1, 0}
	for i, s := range b.shares {
		s.evict = func(net.Addr) bool {
			if idle[i] == 0 {
				return false
			}
			idle[i]--
			return true
		}
	}

	const imap, mupdate, lmtp = 0, 1, 2
	for i, step := range []struct {
		share    int
		admitted bool
		idle     [3]int
	}{
		{lmtp, true, [3]int{1, 1, 0}}, // it needs three descriptors
		{imap, true, [3]int{0, 1, 0}},
		{imap, false, [3]int{0, 1, 0}}, // MUPDATE has only its guarantee
		{mupdate, true, [3]int{}},
	} {
		admitted := b.replace(b.shares[step.share], new(fakeClient), nil)
		if admitted != step.admitted || idle != step.idle {
			t.Errorf("step %d: admitted %v, idle %v", i, admitted, idle)
		}
	}
}

func TestClosedClientsAreForgotten(t *testing.T) {
	b := newBudget(30, Unlimited)
	for range 20 {
		fill(b, &fakeClient{err: net.ErrClosed})
	}
	if n := len(b.shares[0].clients); n > 1000 {
		t.Errorf("%d are still held", n)
	}
}

func TestSocketKeepsItsType(t *testing.T) {
	ln, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	defer ln.Close()
	client, err := net.Dial("tcp", ln.Addr().String())
	if err != nil {
		t.Fatal(err)
	}
	defer client.Close()
	conn, err := NewGuard(demands, slog.Default(), prometheus.NewRegistry()).Listener(ln, "imap", "").Accept()
	if _, ok := conn.(*net.TCPConn); !ok {
		t.Fatalf("got %T, %v", conn, err)
	}
	conn.Close()
}
