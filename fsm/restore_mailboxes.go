package fsm

import (
	"crypto/subtle"
	"strings"

	"murder/internal/mbox"
)

const (
	// nameChunk is the size of the allocations that hold a snapshot's names. The garbage collector then has a hundredth of the
	// objects to trace. A chunk stays until all its names are deleted.
	nameChunk = 4 << 10
	// hashBatch is how many mailboxes are handed over for hashing at a time.
	hashBatch = 4096
)

// mailboxLoader fills an empty mailmap with the rows of a snapshot. A node serves nobody until that is done, so the hashing
// runs on a second processor.
type mailboxLoader struct {
	m      *mailmap
	before item // of which the next takes its prefix
	shapes []*shared
	names  strings.Builder

	batch      []item
	full, free chan []item
	hashed     chan Digest
}

func newMailboxLoader(m *mailmap) *mailboxLoader {
	const batches = 4
	l := &mailboxLoader{m: m, full: make(chan []item, batches), free: make(chan []item, batches), hashed: make(chan Digest)}
	for range batches - 1 {
		l.free <- nil
	}
	go l.hash()
	return l
}

// add takes one row, and reports whether it is well-formed.
func (l *mailboxLoader) add(r *reader) bool {
	common, rest := r.uint(), r.take(r.uint())
	index, id := l.before.index+uint64(r.int()), r.uint()
	if id == uint64(len(l.shapes)) {
		l.shapes = append(l.shapes, l.m.share(readShape(r)))
	}
	if r.failed || common > uint64(len(l.before.name)) || id >= uint64(len(l.shapes)) {
		return false
	}
	if size := int(common) + len(rest); l.names.Cap()-l.names.Len() < size {
		l.names.Reset()
		l.names.Grow(max(nameChunk, size))
	}
	start := l.names.Len()
	l.names.WriteString(string(l.before.name[:common]))
	l.names.Write(rest)
	l.before = item{name: mbox.Name(l.names.String()[start:]), index: index, shared: l.shapes[id]}
	l.before.use()
	if _, twice := l.m.tree.Load(l.before); twice {
		return false
	}
	if l.batch = append(l.batch, l.before); len(l.batch) == hashBatch {
		l.full <- l.batch
		l.batch = <-l.free
	}
	return true
}

func (l *mailboxLoader) hash() {
	var d digester
	for batch := range l.full {
		for _, it := range batch {
			toggle(&d, sectionMailboxes, appendItem, it)
		}
		l.free <- batch[:0]
	}
	l.hashed <- d.Digest
}

// finish adds the mailboxes to the digest. It must be called, also after an error.
func (l *mailboxLoader) finish() {
	l.full <- l.batch
	close(l.full)
	l.m.compact()
	sum := <-l.hashed
	subtle.XORBytes(l.m.digest.Digest[:], l.m.digest.Digest[:], sum[:])
}
