package objstore

import (
	"context"
	"crypto/md5"
	"crypto/sha256"
	"encoding/base64"
	"encoding/hex"
	"fmt"
	"io"
	"strings"

	"github.com/minio/minio-go/v7"

	"murder/internal/spool"
)

const pageSize = 1000

// Create spools the object, so that Commit can send it more than once.
func (b *bucket) Create(ctx context.Context, name string) (Writer, error) {
	ctx, cancel := context.WithCancel(ctx)
	return &upload{Buffer: spool.Buffer{Dir: b.tempDir}, ctx: ctx, cancel: cancel, bucket: b, name: name}, ctx.Err()
}

type upload struct {
	spool.Buffer
	ctx    context.Context
	cancel context.CancelFunc
	bucket *bucket
	name   string
}

func (u *upload) Abort() {
	u.cancel()
	u.Close()
}

// Commit uses a single PUT: an interrupted multipart upload would leave parts that no listing shows.
func (u *upload) Commit() error {
	defer u.Abort()

	// A bucket with object lock requires Content-MD5. The signature covers the SHA-256.
	md5Sum, shaSum := md5.New(), sha256.New()
	if _, err := io.Copy(io.MultiWriter(md5Sum, shaSum), u.Reader()); err != nil {
		return err
	}

	b := u.bucket
	return b.retry(u.ctx, "write", u.name, func() error {
		_, err := b.client.PutObject(u.ctx, b.name, b.prefix+u.name, u.Reader(), u.Size(), base64.StdEncoding.EncodeToString(md5Sum.Sum(nil)),
			hex.EncodeToString(shaSum.Sum(nil)), minio.PutObjectOptions{DisableContentSha256: true}) // no chunked signature
		return err
	})
}

func (b *bucket) Open(ctx context.Context, name string) (io.ReadCloser, error) {
	d := &download{ctx: ctx, bucket: b, name: name}
	if err := b.retry(ctx, "read", name, d.request); err != nil {
		return nil, err
	}
	return d, nil
}

// A download resumes where its connection was interrupted.
type download struct {
	ctx        context.Context
	bucket     *bucket
	name, etag string
	offset     int64
	body       io.ReadCloser // nil after an interruption
}

func (d *download) request() error {
	var options minio.GetObjectOptions
	if d.offset > 0 {
		options.Set("Range", fmt.Sprintf("bytes=%d-", d.offset))
	}
	body, info, header, err := d.bucket.client.GetObject(d.ctx, d.bucket.name, d.bucket.prefix+d.name, options)
	if err != nil {
		return err
	}
	if d.offset > 0 && (info.ETag != d.etag || header.Get("Content-Range") == "") {
		body.Close()
		return errCannotResume
	}
	d.body, d.etag = body, info.ETag
	return nil
}

func (d *download) Read(p []byte) (n int, err error) {
	ended := false
	err = d.bucket.retry(d.ctx, "read", d.name, func() (err error) {
		if d.body == nil {
			if err := d.request(); err != nil {
				return err
			}
		}
		n, err = d.body.Read(p)
		d.offset += int64(n)
		ended = err == io.EOF
		if err != nil && !ended {
			d.Close()
		}
		if n > 0 || ended {
			return nil
		}
		return err
	})
	if ended {
		return n, io.EOF
	}
	return n, err
}

func (d *download) Close() error {
	if d.body != nil {
		d.body.Close()
		d.body = nil
	}
	return nil
}

// Exists reads one byte, because the response to HEAD is the same for a missing object and a missing bucket.
func (b *bucket) Exists(ctx context.Context, name string) (bool, error) {
	var options minio.GetObjectOptions
	options.Set("Range", "bytes=0-0")
	err := b.retry(ctx, "read", name, func() error {
		body, _, _, err := b.client.GetObject(ctx, b.name, b.prefix+name, options)
		if err == nil {
			return body.Close()
		}
		if minio.ToErrorResponse(err).Code == "InvalidRange" { // the object is empty
			return nil
		}
		return err
	})
	return err == nil, ignoreAbsent(err)
}

func (b *bucket) List(ctx context.Context, prefix string, each func(name string) error) error {
	for after := ""; ; {
		var keys []string
		err := b.retry(ctx, "list", prefix, func() (err error) {
			keys, err = b.page(ctx, b.prefix+prefix, after)
			return err
		})
		if err != nil {
			return err
		}

		for _, key := range keys {
			if strings.HasSuffix(key, "/") { // a "folder" that a console has created
				continue
			}
			if err := each(strings.TrimPrefix(key, b.prefix)); err != nil {
				return err
			}
		}
		if len(keys) < pageSize {
			return nil
		}
		after = keys[pageSize-1]
	}
}

func (b *bucket) page(ctx context.Context, prefix, after string) (keys []string, err error) {
	options := minio.ListObjectsOptions{Prefix: prefix, StartAfter: after, Recursive: true, MaxKeys: pageSize, FetchOwner: new(false)}
	for object := range b.client.ListObjectsIter(ctx, b.name, options) {
		if object.Err != nil {
			return nil, object.Err
		}
		if object.Key <= after {
			return nil, errUnsorted
		}
		keys, after = append(keys, object.Key), object.Key
		if len(keys) == pageSize {
			break
		}
	}
	return keys, ctx.Err() // the iterator ends silently when ctx does
}

func (b *bucket) Delete(ctx context.Context, name string) error {
	return ignoreAbsent(b.retry(ctx, "delete", name, func() error {
		return b.client.RemoveObject(ctx, b.name, b.prefix+name, minio.RemoveObjectOptions{})
	}))
}
