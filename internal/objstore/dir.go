package objstore

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"os"
	"path/filepath"
	"strings"

	"murder/internal/atomicfile"
)

// partSuffix marks an unfinished object. List shows those, so that the ones from a crash can be deleted.
const partSuffix = ".part"

type directory string

// Dir returns the store in a directory, which it never creates.
func Dir(path string) Store { return directory(filepath.Clean(path)) }

// path fails if the directory itself is absent, which must not look like an absent object.
func (d directory) path(ctx context.Context, name string) (string, error) {
	if !filepath.IsLocal(name) {
		return "", fmt.Errorf("invalid object name %q", name)
	}
	if _, err := os.Stat(string(d)); errors.Is(err, fs.ErrNotExist) {
		return "", fmt.Errorf("the directory %s does not exist: create it, or mount its disk", d)
	}
	return filepath.Join(string(d), name), ctx.Err()
}

func (d directory) Create(ctx context.Context, name string) (Writer, error) {
	path, err := d.path(ctx, name)
	if err != nil {
		return nil, err
	}
	if err := d.makeParents(path); err != nil {
		return nil, err
	}

	file, err := os.CreateTemp(filepath.Dir(path), filepath.Base(path)+".*"+partSuffix)
	if err != nil {
		return nil, err
	}
	return &fileWriter{File: file, path: path}, nil
}

// makeParents creates directories that survive a power cut.
func (d directory) makeParents(path string) error {
	parent := filepath.Dir(path)
	if _, err := os.Stat(parent); err == nil || parent == string(d) {
		return err
	}

	if err := d.makeParents(parent); err != nil {
		return err
	}
	if err := os.Mkdir(parent, 0o700); err != nil && !errors.Is(err, fs.ErrExist) {
		return err
	}
	return atomicfile.SyncDir(filepath.Dir(parent))
}

type fileWriter struct {
	*os.File
	path string
}

func (w *fileWriter) Commit() error {
	if err := cmp.Or(w.Sync(), w.Close()); err != nil {
		return err
	}
	return atomicfile.Rename(w.Name(), w.path)
}

func (w *fileWriter) Abort() {
	w.Close()
	os.Remove(w.Name())
}

func (d directory) Open(ctx context.Context, name string) (io.ReadCloser, error) {
	path, err := d.path(ctx, name)
	if err != nil {
		return nil, err
	}
	return os.Open(path)
}

func (d directory) Exists(ctx context.Context, name string) (bool, error) {
	path, err := d.path(ctx, name)
	if err != nil {
		return false, err
	}

	_, err = os.Stat(path)
	return err == nil, ignoreAbsent(err)
}

func (d directory) List(ctx context.Context, prefix string, each func(string) error) error {
	start := cmp.Or(strings.TrimSuffix(prefix, "/"), ".")
	if _, err := d.path(ctx, start); err != nil {
		return err
	}

	return fs.WalkDir(os.DirFS(string(d)), start, func(name string, entry fs.DirEntry, err error) error {
		if err != nil || entry.IsDir() {
			return cmp.Or(ignoreAbsent(err), ctx.Err())
		}
		return each(name)
	})
}

func (d directory) Delete(ctx context.Context, name string) error {
	path, err := d.path(ctx, name)
	if err != nil {
		return err
	}
	if err := ignoreAbsent(os.Remove(path)); err != nil {
		return err
	}

	if strings.Contains(name, "/") {
		os.Remove(filepath.Dir(path)) // only if it is empty
	}
	return nil
}

func ignoreAbsent(err error) error {
	if errors.Is(err, fs.ErrNotExist) {
		return nil
	}
	return err
}
