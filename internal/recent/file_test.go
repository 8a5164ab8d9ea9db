package recent

import (
	"encoding/hex"
	"math/rand/v2"
	"net/netip"
	"strings"
	"testing"
	"time"
)

func TestStoredFormatStaysReadable(t *testing.T) {
	data, _ := hex.DecodeString("0039c327c16e000000000000000100000000000000020000000300fa0c" +
		"00000000000000000000ffffc0000201010101010101010101616263646566676869ffff656e640a")
	want := Delivery{At: time.Unix(0, 1), Size: 2, DateHash: 3, Code: 250, Unprotected: true, Peer: netip.MustParseAddr("192.0.2.1"),
		Text: "a", Session: "b", Backend: "c", User: "d", From: "e", To: "f", MessageID: "g", QueueIDs: "h", Protocol: "i"}

	var got Delivery
	c := parseFile(data)
	c.decode(0, &got)
	if got != want || !c.sealed {
		t.Errorf("got %+v, sealed: %v", got, c.sealed)
	}
}

func TestDamagedFileYieldsTheRecordsBeforeTheDamage(t *testing.T) {
	random := rand.New(rand.NewPCG(1, 2))
	peers := []netip.Addr{{}, netip.MustParseAddr("192.0.2.1"), netip.IPv6Loopback()}
	for round := range 600 {
		var data []byte
		ends := make([]int, 4)
		records := make([]Delivery, len(ends))
		for i := range records {
			records[i] = Delivery{At: time.Unix(0, random.Int64()), Size: random.Int64(), DateHash: random.Uint32(),
				Code: random.IntN(600), Peer: peers[random.IntN(3)], Lookup: i == 0, Unknown: i == 1, Unprotected: i == 2}
			for n, text := range records[i].texts() {
				*text = strings.Repeat(string(rune('a'+n)), random.IntN(MaxField+1)>>random.IntN(9))
			}
			var s stored
			s.pack(&records[i])
			data = appendRecord(data, &s)
			ends[i] = len(data)
		}
		data = append(data, seal...)

		at := random.IntN(len(data))
		data[at] ^= 1 << random.IntN(8)
		switch round % 3 {
		case 0:
			data = data[:at]
		case 1: // as after a power cut
			clear(data[at+1:])
		}

		c := parseFile(data)
		for i, want := range records {
			var got Delivery
			if i < len(c.payloads) {
				c.decode(i, &got)
			}
			if ends[i] > at {
				want = Delivery{}
			}
			if got != want || c.sealed {
				t.Fatalf("round %d, record %d: got %+v, want %+v; sealed: %v", round, i, got, want, c.sealed)
			}
		}
	}
}
