package transport

import (
	"encoding/binary"
	"errors"
	"fmt"
	"io"
)

// Frames of murder-rpc/1. Numbers are unsigned varints unless a width is given, strings have their
// length in front.
//
//	frame     length(4, big endian, of what follows) | kind(1) | id | payload
//	hello     JSON: who the server is                      server, first, id 0
//	refused   epoch | text for the operator, then the end  server, instead of hello
//	propose   flow string | batch as the log holds it      client
//	readIndex its term, of a voter                         client
//	call      method string | JSON                         client
//	position  as beat                                      client, each second, id 0
//	results   index | count | for each: outcome(1) refusal(1) repeat(1)
//	          holder detail index proposer incarnation     server
//	confirm   term                                         client
//	index     index                                        server
//	confirmed 1 if the server is still in that term, else 0 server
//	answer    JSON                                         server
//	failed    class(1) | text                              server
//	beat      leading(1) | term | applied index | last index of the log |
//	          1 if its copy is known to be wrong           server, each second, id 0
//
// Each server says in its hello which version of all this it speaks at most, and the client speaks the lower of
// that and its own: it sends no kind of frame that came later (frameSince). A request of a kind that a server does
// not know is answered with failed, class unsupported, and the link goes on.
//
// What a payload has behind the fields that a receiver knows is left unread, and fields at the end may be
// missing. The id is the client's and comes back in the answer. Requests are answered in any order.
const (
	frameHello     = 1
	frameRefused   = 2
	FramePropose   = 3
	FrameReadIndex = 4
	FrameCall      = 5
	framePosition  = 6
	FrameResults   = 7
	FrameIndex     = 8
	FrameAnswer    = 9
	FrameFailed    = 10
	frameBeat      = 11
	FrameConfirm   = 12
	FrameConfirmed = 13
)

const (
	WireVersion = 1 // what this binary speaks
	minWire     = 1 // the oldest that it understands: two versions before, once there are so many
)

// frameSince is the version in which a kind of request came, where that was not the first.
var frameSince = map[byte]int{}

const (
	maxFrame  = 4 << 20 // octets, of what follows the length
	maxString = 1 << 20
)

type Frame struct {
	Kind    byte
	ID      uint64
	Payload []byte
}

// AppendFrame builds a frame; body appends the payload.
func AppendFrame(dst []byte, kind byte, id uint64, body func([]byte) []byte) []byte {
	start := len(dst)
	dst = append(dst, 0, 0, 0, 0, kind)
	dst = binary.AppendUvarint(dst, id)
	if body != nil {
		dst = body(dst)
	}
	binary.BigEndian.PutUint32(dst[start:], uint32(len(dst)-start-4))
	return dst
}

// ReadFrame reads one frame into a buffer of its own.
func ReadFrame(r io.Reader) (Frame, error) {
	var head [4]byte
	if _, err := io.ReadFull(r, head[:]); err != nil {
		return Frame{}, err
	}
	n := binary.BigEndian.Uint32(head[:])
	if n < 2 || n > maxFrame {
		return Frame{}, fmt.Errorf("frame of %d bytes, at most %d are allowed", n, maxFrame)
	}
	buf := make([]byte, n)
	if _, err := io.ReadFull(r, buf); err != nil {
		return Frame{}, fmt.Errorf("reading frame: %w", err)
	}
	d := Decoder{Buf: buf[1:]}
	id := d.Uvarint()
	return Frame{buf[0], id, d.Buf}, d.Err
}

// Decoder takes a payload apart; after the first error it gives zero values.
type Decoder struct {
	Buf []byte
	Err error
}

var ErrShort = errors.New("frame is malformed")

func (d *Decoder) Uvarint() uint64 {
	v, n := binary.Uvarint(d.Buf)
	if n <= 0 {
		d.Err, d.Buf = ErrShort, nil
		return 0
	}
	d.Buf = d.Buf[n:]
	return v
}

func (d *Decoder) Byte() byte {
	if len(d.Buf) == 0 {
		d.Err = ErrShort
		return 0
	}
	b := d.Buf[0]
	d.Buf = d.Buf[1:]
	return b
}

func (d *Decoder) Bytes() []byte {
	n := d.Uvarint()
	if n > uint64(len(d.Buf)) || n > maxString {
		d.Err, d.Buf = ErrShort, nil
		return nil
	}
	b := d.Buf[:n]
	d.Buf = d.Buf[n:]
	return b
}

func AppendString[T ~string | ~[]byte](dst []byte, s T) []byte {
	dst = binary.AppendUvarint(dst, uint64(len(s)))
	return append(dst, s...)
}

func flag(b bool) byte {
	if b {
		return 1
	}
	return 0
}
