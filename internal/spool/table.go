package spool

import (
	"bufio"
	"cmp"
	"crypto/sha256"
	"encoding/binary"
	"fmt"
	"hash/maphash"
	"io"
	"os"
	"sync"
)

const (
	// tableMemory is how many keys a Table holds before it needs a file. They take about 8 MB.
	tableMemory = 200_000

	digestSize = 20
	slotSize   = digestSize + 4
)

// digest stands for a key, so that all have one size. The zero digest marks a free slot.
type digest [digestSize]byte

// Table maps strings to numbers, and is safe for concurrent use. After an I/O error it loses keys, so check Err before you act on an
// absent one. Close it after use.
type Table struct {
	Dir string // for the file; "" is the system's default

	mu     sync.Mutex
	memory map[digest]uint32
	// file is a hash table with linear probing, for the keys that came after memory was full.
	file        *os.File
	slots, used uint64
	err         error
}

var seed = maphash.MakeSeed()

func digestOf(key string) digest {
	sum := sha256.Sum256([]byte(key))
	return digest(sum[:digestSize])
}

// Get returns a key's value, or 0.
func (t *Table) Get(key string) uint32 {
	t.mu.Lock()
	defer t.mu.Unlock()
	d := digestOf(key)
	value, found := t.memory[d]
	if !found && t.file != nil {
		_, value, _ = t.find(d)
	}
	return value
}

// Set stores a key's value.
func (t *Table) Set(key string, value uint32) {
	t.mu.Lock()
	defer t.mu.Unlock()
	if t.memory == nil {
		t.memory = map[digest]uint32{}
	}

	d := digestOf(key)
	if _, found := t.memory[d]; found || len(t.memory) < tableMemory {
		t.memory[d] = value
		return
	}

	if 2*t.used >= t.slots {
		t.grow()
	}
	t.store(d, value)
}

// find returns the slot that has a digest, or the free one for it.
func (t *Table) find(d digest) (offset int64, value uint32, found bool) {
	var slot [slotSize]byte
	for i := maphash.Comparable(seed, d); t.err == nil; i++ {
		offset = int64(i % t.slots * slotSize)
		_, t.err = t.file.ReadAt(slot[:], offset)
		if there := digest(slot[:digestSize]); there == d || there == (digest{}) {
			return offset, binary.BigEndian.Uint32(slot[digestSize:]), there == d
		}
	}
	return 0, 0, false
}

func (t *Table) store(d digest, value uint32) {
	offset, _, found := t.find(d)
	if t.err != nil {
		return
	}

	if !found {
		t.used++
	}
	_, t.err = t.file.WriteAt(binary.BigEndian.AppendUint32(d[:], value), offset)
}

func (t *Table) grow() {
	if t.err != nil {
		return
	}
	old, oldSlots := t.file, t.slots
	defer old.Close()

	t.slots, t.used = max(4*oldSlots, tableMemory), 0
	if t.file, t.err = unlinkedFile(t.Dir); t.err == nil {
		t.err = t.file.Truncate(int64(t.slots * slotSize))
	}

	in := bufio.NewReader(old)
	var slot [slotSize]byte
	for i := uint64(0); i < oldSlots && t.err == nil; i++ {
		_, err := io.ReadFull(in, slot[:])
		if d := digest(slot[:digestSize]); d != (digest{}) {
			t.store(d, binary.BigEndian.Uint32(slot[digestSize:]))
		}
		t.err = cmp.Or(t.err, err)
	}
}

// Err returns the first error.
func (t *Table) Err() error {
	t.mu.Lock()
	defer t.mu.Unlock()
	if t.err != nil {
		return fmt.Errorf("using a temporary file: %w", t.err)
	}
	return nil
}

// Close releases the file, if there is one.
func (t *Table) Close() { t.file.Close() }
