package fsm

import (
	"crypto/subtle"
	"strings"
	"sync"

	"murder/internal/mbox"
)

const (
	// nameChunk is the size of the allocations that hold a snapshot's names. The garbage collector then has a hundredth of the
	// objects to trace. A chunk stays until all its names are deleted.
	nameChunk = 4 << 10
	// loadBatch is how many mailboxes pass from one stage to the next at a time.
	loadBatch = 4096
)

// mailboxLoader fills an empty mailmap with the rows of a snapshot. A node serves nobody until that is done, so decoding,
// inserting and hashing run in parallel. Nothing else may use the tree before finish returns.
type mailboxLoader struct {
	m      *mailmap
	before item // of which the next takes its prefix
	shapes []*shared
	names  strings.Builder

	batch         []item
	decoded, free chan []item
	stages        sync.WaitGroup
	duplicate     bool   // the result of insert
	sum           Digest // the result of hash
}

func newMailboxLoader(m *mailmap) *mailboxLoader {
	const batches = 32
	l := &mailboxLoader{m: m, decoded: make(chan []item, batches), free: make(chan []item, batches)}
	for range batches - 1 {
		l.free <- nil
	}
	inserted := make(chan []item, batches)
	l.stages.Go(func() { l.insert(inserted) })
	l.stages.Go(func() { l.hash(inserted) })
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
	if l.batch = append(l.batch, l.before); len(l.batch) == loadBatch {
		l.decoded <- l.batch
		l.batch = <-l.free
	}
	return true
}

func (l *mailboxLoader) insert(inserted chan<- []item) {
	tree := l.m.tree
	for batch := range l.decoded {
		for _, it := range batch {
			if _, twice := tree.Load(it); twice {
				l.duplicate = true
			}
		}
		inserted <- batch
	}
	close(inserted)
	l.m.compact()
}

func (l *mailboxLoader) hash(inserted <-chan []item) {
	var d digester
	for batch := range inserted {
		for _, it := range batch {
			toggle(&d, sectionMailboxes, appendItem, it)
		}
		l.free <- batch[:0]
	}
	l.sum = d.Digest
}

// finish completes the tree and adds the mailboxes to the digest. It must be called, also after an error.
func (l *mailboxLoader) finish() error {
	l.decoded <- l.batch
	close(l.decoded)
	l.stages.Wait()
	subtle.XORBytes(l.m.digest.Digest[:], l.m.digest.Digest[:], l.sum[:])
	if l.duplicate {
		return corrupt("snapshot has a mailbox twice")
	}
	return nil
}
