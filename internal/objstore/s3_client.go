package objstore

import (
	"context"
	"crypto/tls"
	"errors"
	"fmt"
	"io/fs"
	"net"
	"net/http"
	"net/url"
	"strings"
	"time"

	"github.com/minio/minio-go/v7"
	"github.com/minio/minio-go/v7/pkg/credentials"
	"github.com/minio/minio-go/v7/pkg/s3utils"

	"murder/internal/sleep"
	"murder/internal/tlsconf"
)

var (
	errCannotResume = errors.New("the download was interrupted, and the object has changed or the server ignores ranges")
	errUnsorted     = errors.New("the server does not list objects in order: use a general-purpose bucket")
)

type bucket struct {
	client       *minio.Core
	name, prefix string
	tempDir      string
	attempts     int
	stall        time.Duration // how long a connection may make no progress
	pause        time.Duration // before the first retry; it doubles
}

func openBucket(u *url.URL, creds *credentials.Credentials, tempDir string) (Store, error) {
	name, prefix, _ := strings.Cut(strings.Trim(u.Path, "/")+"/", "/")
	if s3utils.CheckValidBucketName(name) != nil || !fs.ValidPath(prefix+"object") {
		return nil, errLocation
	}
	b := &bucket{name: name, prefix: prefix, tempDir: tempDir, attempts: 7, stall: 30 * time.Second, pause: 250 * time.Millisecond}

	query, trust := u.Query(), new(tls.Config)
	var err error
	if query.Has("ca_file") {
		trust.RootCAs, err = tlsconf.LoadCAs(query.Get("ca_file"))
		if err != nil {
			return nil, fmt.Errorf("the repository's ca_file: %w", err)
		}
	}

	// The library's own retries cover neither its query for the region nor the body of a response.
	b.client, err = minio.NewCore(u.Host, &minio.Options{Creds: creds, Secure: !query.Has("tls"), Region: query.Get("region"), MaxRetries: 1,
		Transport: &http.Transport{Proxy: http.ProxyFromEnvironment, DialContext: b.dial, TLSClientConfig: trust,
			DisableCompression: true, MaxIdleConnsPerHost: 16, IdleConnTimeout: b.stall / 2}})
	if err != nil {
		return nil, errLocation
	}
	return b, nil
}

func (b *bucket) dial(ctx context.Context, network, address string) (net.Conn, error) {
	conn, err := (&net.Dialer{Timeout: b.stall}).DialContext(ctx, network, address)
	if err != nil {
		return nil, err
	}
	return stallConn{conn, b.stall}, nil
}

// A stallConn limits the time without progress, so that a large object may take long on a slow link.
type stallConn struct {
	net.Conn
	limit time.Duration
}

func (c stallConn) Read(p []byte) (int, error) {
	c.SetReadDeadline(time.Now().Add(c.limit))
	return c.Conn.Read(p)
}

// Write also extends the wait for the response, which net/http starts before it sends the request.
func (c stallConn) Write(p []byte) (int, error) {
	c.SetDeadline(time.Now().Add(c.limit))
	return c.Conn.Write(p)
}

// retry repeats a request while its failure may be temporary.
func (b *bucket) retry(ctx context.Context, verb, name string, request func() error) error {
	for attempt := 1; ; attempt++ {
		err := request()
		if err == nil {
			return nil
		}

		temporary, err := explain(err)
		if temporary && attempt < b.attempts && sleep.For(ctx, b.pause<<(attempt-1)) {
			continue
		}
		if ctx.Err() != nil && !errors.Is(err, ctx.Err()) {
			err = fmt.Errorf("%w: %w", ctx.Err(), err)
		}
		return fmt.Errorf("cannot %s s3://%s/%s/%s%s: %w", verb, b.client.EndpointURL().Host, b.name, b.prefix, name, err)
	}
}

// explain classifies an error and adds advice. It omits the server's text where that might quote credentials.
func explain(err error) (temporary bool, _ error) {
	r, responded := errors.AsType[minio.ErrorResponse](err)
	busy := r.StatusCode >= 500 && r.StatusCode != http.StatusNotImplemented || r.StatusCode == http.StatusTooManyRequests ||
		r.StatusCode == http.StatusRequestTimeout || r.Code == "RequestTimeout" || r.Code == "OperationAborted"

	switch {
	case errors.Is(err, errCannotResume), errors.Is(err, errUnsorted), errors.Is(err, context.Canceled):
		return false, err
	case errors.As(err, new(*tls.CertificateVerificationError)):
		return false, fmt.Errorf("%w; for a private CA, add ?ca_file=PATH to the repository", err)
	case errors.Is(err, http.ErrSchemeMismatch):
		return false, errors.New("the server does not use TLS: enable it there, or add ?tls=off to the repository")
	case !responded:
		// Not wrapped: a cut connection's io.ErrUnexpectedEOF must not look like a truncated object.
		return true, errors.New(err.Error() + "; check the network and the S3 server")
	case r.XMLName.Local == "": // the library has guessed the code from the status, so it may be a proxy's 404
		return busy, fmt.Errorf("HTTP status %d without an S3 error: check the repository's host and port, and any proxy", r.StatusCode)
	case r.Code == minio.NoSuchKey:
		return false, fs.ErrNotExist
	case r.Code == minio.NoSuchBucket:
		return false, errors.New("the bucket does not exist: create it, or correct the repository")
	case r.Code == minio.AuthorizationHeaderMalformed, r.StatusCode == http.StatusMovedPermanently:
		return false, fmt.Errorf("%.64s: add the bucket's region to the repository, as ?region=%.64s", r.Code, r.Region)
	case r.StatusCode == http.StatusForbidden, strings.Contains(r.Code, "Token"):
		return false, fmt.Errorf("%.64s: check the credentials, their permissions on the bucket, and this host's clock", r.Code)
	}
	return busy, fmt.Errorf("%.64s (%.200q): check the S3 server", r.Code, r.Message)
}
