// Package spool holds data of any size in bounded memory. What does not fit goes into a temporary file.
package spool

import (
	"fmt"
	"io"
	"os"

	"murder/internal/imapwire"
)

const (
	// bufferMemory is how much a Buffer holds before it needs a file: Cyrus's list of about 1,500 messages.
	bufferMemory = 512 << 10
	// maxBuffer stops a sender that never ends. It is four times the largest message that Cyrus's index can describe.
	maxBuffer = 16 << 30
)

// Buffer holds bytes. Close it after use.
type Buffer struct {
	Dir string // for the file; "" is the system's default

	file    *os.File
	flushed int64
	tail    []byte
}

// unlinkedFile creates a file without a name, so that a crash leaves nothing behind.
func unlinkedFile(dir string) (*os.File, error) {
	f, err := os.CreateTemp(dir, "murder-spool-")
	if err == nil {
		os.Remove(f.Name())
	}
	return f, err
}

func (b *Buffer) Write(p []byte) (int, error) {
	if len(b.tail)+len(p) > bufferMemory {
		if err := b.flush(); err != nil {
			return 0, fmt.Errorf("writing a temporary file: %w", err)
		}
	}

	b.tail = append(b.tail, p...)
	return len(p), nil
}

func (b *Buffer) flush() (err error) {
	if b.Size() > maxBuffer {
		return fmt.Errorf("it would exceed %d GiB", maxBuffer>>30)
	}
	if b.file == nil {
		if b.file, err = unlinkedFile(b.Dir); err != nil {
			return err
		}
	}

	if _, err := b.file.WriteAt(b.tail, b.flushed); err != nil {
		return err
	}
	b.flushed, b.tail = b.Size(), b.tail[:0]
	return nil
}

// Size is the number of bytes written.
func (b *Buffer) Size() int64 { return b.flushed + int64(len(b.tail)) }

// ReadAt implements io.ReaderAt.
func (b *Buffer) ReadAt(p []byte, offset int64) (n int, err error) {
	if offset < b.flushed {
		if n, err = b.file.ReadAt(p[:min(int64(len(p)), b.flushed-offset)], offset); err != nil {
			return n, err
		}
	}

	if start := offset + int64(n) - b.flushed; start >= 0 && start < int64(len(b.tail)) {
		n += copy(p[n:], b.tail[start:])
	}
	if n < len(p) {
		return n, io.EOF
	}
	return n, nil
}

// Section reads a part of what has been written. Later writes do not affect it.
func (b *Buffer) Section(offset, size int64) *io.SectionReader {
	return io.NewSectionReader(b, offset, size)
}

// Append returns the section that fill writes.
func (b *Buffer) Append(fill func(io.Writer) error) (*io.SectionReader, error) {
	start := b.Size()
	err := fill(b)
	return b.Section(start, b.Size()-start), err
}

// Reader reads all that has been written.
func (b *Buffer) Reader() *io.SectionReader { return b.Section(0, b.Size()) }

// Reset empties the buffer, and keeps its memory and its file.
func (b *Buffer) Reset() { b.flushed, b.tail = 0, b.tail[:0] }

// Load replaces the contents.
func (b *Buffer) Load(r io.Reader) error {
	b.Reset()
	return Copy(b, r)
}

// Copy is io.Copy without an allocation.
func Copy(w io.Writer, r io.Reader) error {
	chunk := imapwire.GetChunk()
	defer imapwire.PutChunk(chunk)
	_, err := io.CopyBuffer(w, r, chunk[:])
	return err
}

// Close releases the file, if there is one.
func (b *Buffer) Close() { b.file.Close() }
