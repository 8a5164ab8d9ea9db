package listen

import (
	"errors"
	"fmt"
	"io"
	"net"
	"net/netip"
	"slices"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"murder/test/kit/seed"
)

// Each word of before is a connection from an address, with "+" if it logs in, or "wait" for the grace to pass.
// They fill the server.
func TestEviction(t *testing.T) {
	const refused = -1
	hosts := strings.NewReplacer("A", "192.0.2.1", "B", "198.51.100.1", "C", "203.0.113.1", "D", "10.0.0.1",
		"V6", "2001:db8")
	for name, c := range map[string]struct {
		before, newcomer string
		perAddress       int
		victim           int
	}{
		"sessions stay":                    {"A+ A+ wait", "B", 0, refused},
		"the oldest without a login":       {"A+ A A wait", "A", 0, 1},
		"the busiest address first":        {"B A A wait", "C", 0, 1},
		"sessions make no address busy":    {"B+ B+ B A A wait", "C", 0, 3},
		"of equal addresses the oldest":    {"C B A wait", "D", 0, 0},
		"a flood has no grace":             {"B A A A", "B", 0, 1},
		"a flood evicts no slow login":     {"B wait A A", "A", 0, refused},
		"a burst does not evict itself":    {"A A A", "A", 0, refused},
		"nor one from many addresses":      {"A B C", "D", 0, refused},
		"a burst evicts idle connections":  {"B C D wait A A", "A", 0, 0},
		"and is not evicted before them":   {"B C wait A A", "D", 0, 0},
		"an IPv4 network counts as one":    {"B B A 192.0.2.2 192.0.2.3", "C", 0, 2},
		"a neighbour of the flood gets in": {"B B A A", "192.0.2.2", 0, 2},
		"a /64 is one address":             {"V6::1 V6::2 V6::3", "V6::4", 0, refused},
		"a /48 counts as one":              {"V6:1::1 V6:1::1 V6:2:100::1 V6:2:200::1 V6:2:300::1", "A", 0, 2},
		"mapped IPv4 is IPv4":              {"::ffff:A ::ffff:A", "A", 0, refused},
		"unix sockets":                     {"unix unix wait", "unix", 0, 0},
		"at the limit of an address":       {"B B A+ A wait", "A", 2, 3},
		"which evicts no other address":    {"B B A+ A+ wait", "A", 2, refused},
		"and has a grace":                  {"V6::1 V6::2", "V6::3", 2, refused},
		"loopback has no such limit":       {"127.0.0.1+ 127.0.0.1+ ::1+ ::1+ unix+ unix+ A wait", "::1", 1, 6},
	} {
		synctest.Test(t, func(t *testing.T) {
			words := strings.Fields(c.before)
			total := len(words) - strings.Count(c.before, "wait")
			s := NewSlots(Limits{Total: total, PerAddress: c.perAddress, Grace: LoginGrace}, quiet)
			victim := refused
			connect := func(i int, word string) error {
				host, logsIn := strings.CutSuffix(word, "+")
				var from netip.Addr
				if host != "unix" {
					from = netip.MustParseAddr(hosts.Replace(host))
				}
				slot, err := s.Acquire(from, func() { victim = i })
				if err == nil && logsIn {
					err = slot.Protect()
				}
				return err
			}
			for i, word := range words {
				if word == "wait" {
					time.Sleep(LoginGrace)
				} else if err := connect(i, word); err != nil {
					t.Fatalf("%s: %s: %v", name, word, err)
				}
			}

			err := connect(len(words), c.newcomer)
			if victim != c.victim || (err != nil) != (c.victim == refused) {
				t.Errorf("%s: evicted %d, %v; want %d", name, victim, err, c.victim)
			}
		})
	}
}

// In any order of events the limits hold, no protected connection is evicted, and nothing is left at the end.
func TestSlotsInAnyOrder(t *testing.T) {
	random := seed.Rand(t)
	synctest.Test(t, func(t *testing.T) {
		limits := Limits{Total: 40, PerAddress: 4, Grace: LoginGrace}
		s := NewSlots(limits, quiet)
		var open []*Slot
		protected, byAddress := map[*Slot]bool{}, map[netip.Addr]int{}
		forget := func(slot *Slot) {
			open = slices.DeleteFunc(open, func(o *Slot) bool { return o == slot })
			byAddress[slot.from]--
			slot.Release()
		}
		connect := func() {
			format := []string{"10.0.%d.%d", "2001:db8:%d:%d::1"}[random.IntN(2)]
			var slot *Slot
			slot, err := s.Acquire(netip.MustParseAddr(fmt.Sprintf(format, random.IntN(3), random.IntN(3))), func() {
				if protected[slot] || slot.Protect() == nil {
					t.Fatal("a connection is both evicted and protected")
				}
				forget(slot)
			})
			if err != nil {
				return
			}
			open = append(open, slot)
			byAddress[slot.from]++
			if len(open) > limits.Total || byAddress[slot.from] > limits.PerAddress {
				t.Fatalf("%d are open, %d from one address", len(open), byAddress[slot.from])
			}
		}

		for range 10000 {
			connect()
			switch slot := open[random.IntN(len(open))]; random.IntN(4) {
			case 0:
				protected[slot] = slot.Protect() == nil
			case 1:
				slot.Reset()
				delete(protected, slot)
			case 2:
				forget(slot)
			case 3:
				time.Sleep(time.Second / 2)
			}
			for _, n := range s.waiting.networks {
				if first := n.parent.children[0]; n.count > first.count {
					t.Fatalf("%s has more connections than %s", n.prefix, first.prefix)
				}
			}
		}

		for len(open) > 0 {
			forget(open[0])
		}
		if s.used != 0 || len(s.byAddress)+len(s.waiting.networks)+s.waiting.all.Len() != 0 {
			t.Errorf("left: %d slots, %v, %v", s.used, s.byAddress, s.waiting.networks)
		}
	})
}

func TestMissingHeadersKeepNobodyOut(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s := NewSlots(Limits{Total: 1}, quiet)
		results := make(chan error, minHeaderSlots+1)
		var last net.Conn
		for range cap(results) {
			near, far := net.Pipe()
			defer far.Close()
			go func() {
				_, _, _, err := s.Named(trustedConn{near}, []netip.Prefix{netip.MustParsePrefix("127.0.0.0/8")})
				results <- err
			}()
			synctest.Wait()
			last = far
		}

		if err := <-results; !errors.Is(err, ErrEvicted) {
			t.Errorf("the oldest: %v", err)
		}
		io.WriteString(last, "PROXY TCP4 192.0.2.1 192.0.2.2 4000 143\r\n")
		if err := <-results; err != nil {
			t.Errorf("the newest: %v", err)
		}
	})
}

// BenchmarkSlots is what the limits cost a login, by the number of addresses that wait.
func BenchmarkSlots(b *testing.B) {
	for _, n := range []int{0, 20000} {
		b.Run(fmt.Sprint(n), func(b *testing.B) {
			s := NewSlots(Limits{}, quiet)
			for i := range n {
				s.Acquire(netip.AddrFrom4([4]byte{10, byte(i >> 8), byte(i), 1}), func() {})
			}
			for b.Loop() {
				slot, _ := s.Acquire(netip.AddrFrom4([4]byte{192, 0, 2, 1}), func() {})
				slot.Protect()
				slot.Release()
			}
		})
	}
}
