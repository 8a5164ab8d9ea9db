package transport

import (
	"encoding/binary"
	"time"
)

// Beat is what a node says about itself each second on every link.
type Beat struct {
	Leading       bool
	Term          uint64
	Applied, Last uint64
	Diverged      bool
	Fitness
}

// Fitness is how well a coordinator is suited to lead. Releases up to 0.4.0 neither send nor read it.
type Fitness struct {
	TieBreaker bool
	Flush      time.Duration // the latency of its disk; 0 if unknown
	// Reached and Unreached count the servers of pairs that respond to it, and that do not.
	Reached, Unreached uint64
}

func (b Beat) append(dst []byte) []byte {
	dst = append(dst, flag(b.Leading))
	dst = binary.AppendUvarint(dst, b.Term)
	dst = binary.AppendUvarint(dst, b.Applied)
	dst = binary.AppendUvarint(dst, b.Last)
	dst = append(dst, flag(b.Diverged), flag(b.TieBreaker))
	dst = binary.AppendUvarint(dst, uint64(b.Flush))
	return binary.AppendUvarint(binary.AppendUvarint(dst, b.Reached), b.Unreached)
}

func decodeBeat(p []byte) (Beat, error) {
	d := Decoder{Buf: p}
	b := Beat{Leading: d.Byte() == 1, Term: d.Uvarint(), Applied: d.Uvarint(), Last: d.Uvarint()}
	if len(d.Buf) > 0 {
		b.Diverged = d.Byte() == 1
	}
	if len(d.Buf) > 0 {
		b.Fitness = Fitness{TieBreaker: d.Byte() == 1, Flush: time.Duration(d.Uvarint())}
	}
	if len(d.Buf) > 0 {
		b.Reached, b.Unreached = d.Uvarint(), d.Uvarint()
	}
	return b, d.Err
}

// BeatInterval is how often both ends of a link say where they are.
const BeatInterval = time.Second
