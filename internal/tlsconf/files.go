package tlsconf

import (
	"bytes"
	"crypto/sha256"
	"crypto/tls"
	"crypto/x509"
	"fmt"
	"slices"
	"sync"
	"sync/atomic"
	"time"
)

// Paths names PEM files that are loaded together: a certificate with its key, CAs, or both.
type Paths struct{ Cert, Key, CA string }

// Files is the latest usable content of some Paths. It is safe for concurrent use.
type Files struct {
	paths   Paths
	reading sync.Mutex
	content atomic.Pointer[content] // nil until a load succeeds
	failure atomic.Pointer[error]   // of the latest load
}

type content struct {
	sums      [3][sha256.Size]byte
	pair      tls.Certificate
	expiry    Expiry // of pair
	pool      *x509.CertPool
	cas       []Expiry
	truncated string // a file that ends inside a block, which package pem skips
	// clients has the CAs that have verified client certificates. New content starts without any.
	clients sightings
}

// flaw returns why peers may fail with content that can be parsed.
func (c *content) flaw() error {
	const clockSlack = time.Minute
	switch leaf := c.pair.Leaf; {
	case c.truncated != "":
		return fmt.Errorf("%s is truncated: its last block has no END line", c.truncated)
	case leaf != nil && time.Until(leaf.NotBefore) > clockSlack:
		return fmt.Errorf("the certificate is not valid before %s", leaf.NotBefore.UTC().Format("2006-01-02 15:04 MST"))
	}
	return nil
}

// Open loads files once. Inventory.Open returns files that are kept up to date.
func Open(paths Paths) (*Files, error) {
	f := &Files{paths: paths}
	return f, f.ensureLoaded()
}

// ensureLoaded fails only if there is no content to use.
func (f *Files) ensureLoaded() error {
	if f.content.Load() == nil {
		if _, err := f.refresh(); f.content.Load() == nil {
			return err
		}
	}
	return nil
}

// Certificate returns the certificate with its chain and key.
func (f *Files) Certificate() *tls.Certificate { return &f.content.Load().pair }

// CAs returns nil without a CA file.
func (f *Files) CAs() *x509.CertPool { return f.content.Load().pool }

// Expiry is that of the certificate's chain, or without a certificate that of the last CA.
func (f *Files) Expiry() Expiry {
	c := f.content.Load()
	if c.expiry.IsZero() && len(c.cas) > 0 {
		return c.cas[len(c.cas)-1]
	}
	return c.expiry
}

func (f *Files) err() error {
	if err := f.failure.Load(); err != nil {
		return *err
	}
	return nil
}

// refresh keeps the old content after an error. changed means that the content or the error is new.
func (f *Files) refresh() (changed bool, err error) {
	f.reading.Lock()
	defer f.reading.Unlock()
	old, failed := f.content.Load(), f.err()
	c, err := f.paths.load(old)
	if err == nil {
		if err = c.flaw(); err == nil || old == nil { // a node must still start with it
			f.content.Store(c)
		}
	}
	f.failure.Store(new(err))
	return f.content.Load() != old || fmt.Sprint(err) != fmt.Sprint(failed), err
}

// load returns old if the files still have its content. Sizes and times would miss cp -p and a swapped link.
func (p Paths) load(old *content) (c *content, err error) {
	c = new(content)
	var texts [3][]byte
	for i, file := range []string{p.Cert, p.Key, p.CA} {
		if file == "" {
			continue
		}
		if texts[i], err = readPEM(file); err != nil {
			return nil, fmt.Errorf("loading %s: %w", [...]string{"certificate", "key", "CA certificates"}[i], err)
		}
		if bytes.LastIndex(texts[i], []byte("-----BEGIN")) > bytes.LastIndex(texts[i], []byte("-----END")) {
			c.truncated = file
		}
		c.sums[i] = sha256.Sum256(texts[i])
	}
	if old != nil && old.sums == c.sums {
		return old, nil
	}
	var cas []*x509.Certificate
	if p.CA != "" {
		if c.pool, err = parseCAs(texts[2], p.CA); err != nil {
			return nil, err
		}
		cas = parseCertificates(texts[2])
		c.cas = bundleExpiries(cas)
	}
	if p.Cert == "" {
		return c, nil
	}
	if c.pair, err = tls.X509KeyPair(texts[0], texts[1]); err != nil {
		return nil, fmt.Errorf("loading certificate %s with key %s: %w", p.Cert, p.Key, mistake(texts[0], texts[1], err))
	}
	above := parseCertificates(texts[0])
	if len(c.pair.Certificate) == 1 {
		above = slices.DeleteFunc(cas, selfIssued)
		completeChain(&c.pair, above)
	}
	c.expiry = presentedExpiry(c.pair.Leaf, above)
	return c, nil
}
