package recent

import (
	"encoding/binary"
	"hash/crc32"
	"strings"
	"unicode"
)

// A large file has an index after its seal, followed by the CRC-32C of both. A file without a valid one is always read.
const (
	indexSize  = 32 << 10 // about 1 % false positives if no word of a full file repeats
	indexProbe = 4        // bits for each word
	trailerLen = len(seal) + indexSize + 4
	minIndexed = maxFile / 4

	// An Index has these words if a record has that flag.
	WordUnknown, WordUnprotected = "\x00unknown", "\x00unprotected"
)

// Index is a Bloom filter of the words in a file's users, addresses and IDs. It can err only towards true.
type Index [indexSize]byte

// Has reports whether the records have each word of a text, in any case. Words end at "@", "+" and spaces, so an
// address is also found by its domain, or without its detail.
func (x *Index) Has(text string) bool {
	for bit := range bitsOf(text) {
		if x[bit/8]&(1<<(bit%8)) == 0 {
			return false
		}
	}
	return true
}

func (x *Index) add(texts ...string) {
	for _, text := range texts {
		for bit := range bitsOf(text) {
			x[bit/8] |= 1 << (bit % 8)
		}
	}
}

func (x *Index) addRecords(c contents) {
	var d Delivery
	for i := range c.payloads {
		c.decode(i, &d)
		x.add(d.User, d.From, d.To, d.MessageID, d.QueueIDs)
		if d.Unknown {
			x.add(WordUnknown)
		}
		if d.Unprotected {
			x.add(WordUnprotected)
		}
	}
}

// bitsOf is part of the file format. It hashes with FNV-1a, and folds case as strings.EqualFold does.
func bitsOf(text string) func(yield func(uint32) bool) {
	return func(yield func(uint32) bool) {
		for word := range strings.FieldsFuncSeq(text, func(r rune) bool { return r == '@' || r == '+' || r == ' ' }) {
			hash := uint64(0xcbf29ce484222325)
			for _, r := range word {
				hash = (hash ^ uint64(unicode.ToLower(unicode.ToUpper(r)))) * 0x100000001b3
			}

			for range indexProbe {
				hash = (hash ^ hash>>32) * 0x9e3779b97f4a7c15
				if !yield(uint32(hash>>32) % (indexSize * 8)) {
					return
				}
			}
		}
	}
}

// end returns what follows size bytes of records.
func (x *Index) end(size int64) []byte {
	if size < minIndexed {
		return []byte(seal)
	}
	trailer := append([]byte(seal), x[:]...)
	return binary.BigEndian.AppendUint32(trailer, crc32.Checksum(trailer, castagnoli))
}

// readIndex returns nil unless the file has one.
func readIndex(path string, size int64) *Index {
	if size < minIndexed {
		return nil
	}

	trailer, sumAt := readUpTo(path, size-int64(trailerLen), int64(trailerLen)), trailerLen-4
	if len(trailer) < trailerLen || crc32.Checksum(trailer[:sumAt], castagnoli) != binary.BigEndian.Uint32(trailer[sumAt:]) {
		return nil
	}
	return (*Index)(trailer[len(seal):])
}
