package mailrepo

import (
	"archive/tar"
	"bufio"
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"sync"
	"syscall"
	"time"

	"filippo.io/age"
	"github.com/klauspost/compress/zstd"

	"murder/internal/objstore"
	"murder/internal/spool"
)

// ErrCorrupt means that an object is absent, or is not what was written. Other errors of the store may be temporary.
var ErrCorrupt = errors.New("corrupt backup")

// StoreError is a failure to read or write the repository.
type StoreError struct {
	Object string
	Err    error
}

func (e *StoreError) Error() string { return fmt.Sprintf("%s: %v", e.Object, e.Err) }

func (e *StoreError) Unwrap() error { return e.Err }

func storeError(name string, err error) error {
	if err == nil {
		return nil
	}
	return &StoreError{name, err}
}

func corrupt(name string, cause error) error {
	return &StoreError{name, fmt.Errorf("%w: %w", ErrCorrupt, cause)}
}

// splitFault separates a corrupt object from any other error.
func splitFault(err error) (*StoreError, error) {
	if fault, ok := errors.AsType[*StoreError](err); ok && errors.Is(err, ErrCorrupt) {
		return fault, nil
	}
	return nil, err
}

// encoding suits mail, most of which is base64 without repetitions. Entropy coding takes a quarter off that, but by default
// the library skips it for such blocks. The default window would triple each encoder's memory, and save 0.2% of the space.
var encoding = []zstd.EOption{zstd.WithEncoderConcurrency(1), zstd.WithEncoderLevel(zstd.SpeedFastest), zstd.WithAllLitEntropyCompression(true),
	zstd.WithWindowSize(1 << 20)}

// Only invalid options make these constructors fail.
var (
	encoders = sync.Pool{New: func() any { z, _ := zstd.NewWriter(nil, encoding...); return z }}
	decoders = sync.Pool{New: func() any { z, _ := zstd.NewReader(nil, zstd.WithDecoderConcurrency(1)); return z }}
)

// objectWriter compresses and encrypts. Either commit it, or abort its file.
type objectWriter struct {
	name      string
	file      objstore.Writer
	buffer    *bufio.Writer
	encrypted io.WriteCloser
	zstd      *zstd.Encoder
}

func (r *Repository) create(ctx context.Context, name string) (*objectWriter, error) {
	file, err := r.store.Create(ctx, name)
	if err != nil {
		return nil, storeError(name, err)
	}

	w := &objectWriter{name: name, file: file, buffer: bufio.NewWriter(file)} // age writes its header in many pieces
	if w.encrypted, err = age.Encrypt(w.buffer, r.key.identity.Recipient()); err != nil {
		file.Abort()
		return nil, storeError(name, err)
	}
	w.zstd = encoders.Get().(*zstd.Encoder)
	w.zstd.Reset(w.encrypted)
	return w, nil
}

func (w *objectWriter) Write(p []byte) (int, error) {
	n, err := w.zstd.Write(p)
	return n, storeError(w.name, err)
}

func (w *objectWriter) commit() error {
	defer w.file.Abort()
	err := cmp.Or(w.zstd.Close(), w.encrypted.Close(), w.buffer.Flush())
	encoders.Put(w.zstd)

	if err == nil {
		err = w.file.Commit()
	}
	return storeError(w.name, err)
}

// write stores what fill writes.
func (r *Repository) write(ctx context.Context, name string, fill func(io.Writer) error) error {
	w, err := r.create(ctx, name)
	if err != nil {
		return err
	}
	if err := fill(w); err != nil {
		w.file.Abort()
		return err
	}
	return w.commit()
}

func addMember(archive *tar.Writer, name string, at time.Time, data *io.SectionReader) error {
	if err := archive.WriteHeader(&tar.Header{Name: name, Size: data.Size(), Mode: 0o600, ModTime: at.Truncate(time.Second)}); err != nil {
		return err
	}
	return spool.Copy(archive, io.NewSectionReader(data, 0, data.Size()))
}

// objectReader decrypts and decompresses. Its errors are StoreErrors.
type objectReader struct {
	name   string
	source source
	zstd   *zstd.Decoder
}

// source keeps the store's own error, which the libraries above it would report as corrupt data.
type source struct {
	io.ReadCloser
	err error
}

func (s *source) Read(p []byte) (int, error) {
	n, err := s.ReadCloser.Read(p)
	if err != nil && err != io.EOF && !errors.Is(err, syscall.EIO) { // a bad sector is permanent
		s.err = err
	}
	return n, err
}

func (r *Repository) open(ctx context.Context, name string) (*objectReader, error) {
	file, err := r.store.Open(ctx, name)
	if errors.Is(err, fs.ErrNotExist) {
		return nil, corrupt(name, fs.ErrNotExist)
	} else if err != nil {
		return nil, storeError(name, err)
	}

	o := &objectReader{name: name, source: source{ReadCloser: file}, zstd: decoders.Get().(*zstd.Decoder)}
	decrypted, err := age.Decrypt(&o.source, r.key.identity)
	if err == nil {
		err = o.zstd.Reset(decrypted)
	}
	if err != nil {
		o.Close()
		return nil, o.explain(err)
	}
	return o, nil
}

// read calls use with an open object.
func (r *Repository) read(ctx context.Context, name string, use func(*objectReader) error) error {
	o, err := r.open(ctx, name)
	if err != nil {
		return err
	}
	defer o.Close()
	return use(o)
}

// explain classifies an error in reading or parsing the object.
func (o *objectReader) explain(err error) error {
	if _, explained := errors.AsType[*StoreError](err); explained || err == nil {
		return err
	}
	if o.source.err != nil {
		return storeError(o.name, o.source.err)
	}
	return corrupt(o.name, err)
}

func (o *objectReader) Read(p []byte) (int, error) {
	n, err := o.zstd.Read(p)
	if err == io.EOF { //nolint:errorlint // a wrapped EOF is a broken connection
		return n, err
	}
	return n, o.explain(err)
}

func (o *objectReader) Close() error {
	if o.zstd != nil {
		decoders.Put(o.zstd)
		o.zstd = nil
	}
	return o.source.Close()
}

// members calls each for every file of an archive.
func (o *objectReader) members(each func(name string, data io.Reader) error) error {
	archive := tar.NewReader(o)
	for {
		header, err := archive.Next()
		if err == io.EOF { //nolint:errorlint // a wrapped EOF is a broken connection
			_, err = io.Copy(io.Discard, o) // tar stops before age has authenticated the end
			return err
		} else if err != nil {
			return o.explain(err)
		}
		if err := each(header.Name, archive); err != nil {
			return err
		}
	}
}

func writeJSON[T Run | Health | uint32](ctx context.Context, r *Repository, name string, value *T) error {
	return r.write(ctx, name, func(w io.Writer) error { return json.NewEncoder(w).Encode(value) })
}

func readJSON[T Run | Health | uint32](ctx context.Context, r *Repository, name string, value *T) error {
	return r.read(ctx, name, func(o *objectReader) error {
		text, err := io.ReadAll(o)
		return o.explain(cmp.Or(err, json.Unmarshal(text, value)))
	})
}
