package recent

import (
	"bytes"
	"encoding/binary"
	"fmt"
	"hash/crc32"
	"net/netip"
	"time"
)

// A file has consecutive records of one kind. It ends with a seal if the next file continues it without loss. So a crash,
// corruption and a disk that fell behind all look alike, and none needs a repair or an fsync, which would compete with Raft's.
//
// A record is, in bytes: length of the payload 2, its CRC-32C 4. Then time 8, size 8, date hash 4, code 2, flags 1, peer 16,
// the texts' lengths 9, and the texts. Readers ignore the rest of a payload, so fields can be appended.
const (
	seal      = "\xff\xffend\n"
	headerLen = 6
	lengthsAt = 39
	textsAt   = lengthsAt + textFields

	fileName = "%s-%010d-%d.v1" // kind, number, start
	maxFile  = 1 << 20
	// A file's records are from fileSlack before its start to fileSpan after it, even if the clock jumps.
	fileSlack = time.Minute
	fileSpan  = time.Hour
	diskBlock = 4096
)

const (
	flagLookup = 1 << iota
	flagUnknown
	flagUnprotected
	flagPeer
)

var castagnoli = crc32.MakeTable(crc32.Castagnoli)

// file is what is known of a file without reading it.
type file struct {
	kind   Kind
	number int64
	start  time.Time
	size   int64
	own    bool  // this process has written it
	first  int64 // if so, the number of its first record in the ring
}

func (f file) name() string { return fmt.Sprintf(fileName, f.kind, f.number, f.start.UnixNano()) }

func parseFileName(kind Kind, name string) (f file, ok bool) {
	var start int64
	_, err := fmt.Sscanf(name, kind.String()+"-%d-%d.v1", &f.number, &start)
	f.kind, f.start = kind, time.Unix(0, start)
	return f, err == nil && f.name() == name
}

func (f file) earliest() time.Time { return f.start.Add(-fileSlack) }
func (f file) latest() time.Time   { return f.start.Add(fileSpan) }

func (f file) covers(at time.Time) bool { return !at.Before(f.earliest()) && at.Before(f.latest()) }

// space is what the file takes on disk.
func (f file) space() int64 { return (max(f.size, 1) + diskBlock - 1) / diskBlock * diskBlock }

func appendRecord(b []byte, s *stored) []byte {
	var flags byte
	for bit, set := range [...]bool{s.lookup, s.unknown, s.unprotected, s.peer.IsValid()} {
		if set {
			flags |= 1 << bit
		}
	}
	peer := s.peer.As16()

	header := len(b)
	b = append(b, make([]byte, headerLen)...)
	b = binary.BigEndian.AppendUint64(b, uint64(s.at.UnixNano()))
	b = binary.BigEndian.AppendUint64(b, uint64(s.size))
	b = binary.BigEndian.AppendUint32(b, s.dateHash)
	b = binary.BigEndian.AppendUint16(b, uint16(s.code))
	b = append(b, flags)
	b = append(b, peer[:]...)
	b = append(b, s.lengths[:]...)
	b = append(b, s.text...)

	payload := b[header+headerLen:]
	binary.BigEndian.PutUint16(b[header:], uint16(len(payload)))
	binary.BigEndian.PutUint32(b[header+2:], crc32.Checksum(payload, castagnoli))
	return b
}

// contents are the records of a file, up to the first that is torn or corrupt.
type contents struct {
	data     []byte
	text     string // the same bytes, so that a record's texts need no allocation
	payloads []int  // offsets
	sealed   bool
}

func parseFile(data []byte) contents {
	c, at := contents{data: data, text: string(data)}, 0
	for n := recordLen(data); n > 0; n = recordLen(data[at:]) {
		c.payloads = append(c.payloads, at+headerLen)
		at += n
	}
	c.sealed = bytes.HasPrefix(data[at:], []byte(seal))
	return c
}

// recordLen returns 0 unless data begins with a valid record.
func recordLen(data []byte) int {
	if len(data) < headerLen+textsAt {
		return 0
	}

	length, needed, payload := int(binary.BigEndian.Uint16(data)), textsAt, data[headerLen:]
	for _, n := range payload[lengthsAt:textsAt] {
		needed += int(n)
	}

	whole := needed <= length && length <= len(payload)
	if !whole || crc32.Checksum(payload[:length], castagnoli) != binary.BigEndian.Uint32(data[2:]) {
		return 0
	}
	return headerLen + length
}

func (c *contents) timeOf(i int) time.Time {
	return time.Unix(0, int64(binary.BigEndian.Uint64(c.data[c.payloads[i]:])))
}

func (c *contents) decode(i int, d *Delivery) {
	p := c.data[c.payloads[i]:]
	d.At, d.Size = c.timeOf(i), int64(binary.BigEndian.Uint64(p[8:]))
	d.DateHash, d.Code = binary.BigEndian.Uint32(p[16:]), int(binary.BigEndian.Uint16(p[20:]))

	flags := p[22]
	d.Lookup, d.Unknown, d.Unprotected = flags&flagLookup != 0, flags&flagUnknown != 0, flags&flagUnprotected != 0
	d.Peer = netip.Addr{}
	if flags&flagPeer != 0 {
		d.Peer = netip.AddrFrom16([16]byte(p[23:])).Unmap()
	}

	d.setTexts(p[lengthsAt:textsAt], c.text[c.payloads[i]+textsAt:])
}
