// Package objstore stores named objects in a directory or an S3 bucket. An object is either complete or absent.
package objstore

import (
	"context"
	"io"
)

// Store is a set of objects, whose names are relative paths with slashes. It is safe for concurrent use.
type Store interface {
	// Create begins an object. Its Commit replaces any object with that name.
	Create(ctx context.Context, name string) (Writer, error)
	// Open fails with fs.ErrNotExist for an absent object.
	Open(ctx context.Context, name string) (io.ReadCloser, error)
	Exists(ctx context.Context, name string) (bool, error)
	// List calls each for every object below a prefix, which is "" or ends with a slash. each may delete that object.
	List(ctx context.Context, prefix string, each func(name string) error) error
	// Delete succeeds for an absent object.
	Delete(ctx context.Context, name string) error
}

// Writer writes one object.
type Writer interface {
	io.Writer
	// Commit returns nil when the object is on stable storage.
	Commit() error
	// Abort discards the object, unless it has been committed.
	Abort()
}
