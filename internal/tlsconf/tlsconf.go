// Package tlsconf makes TLS configurations for listeners: certificates that are read again when
// their files change, client certificates for EXTERNAL, and a self-signed certificate for trials.
package tlsconf

import (
	"bytes"
	"crypto/tls"
	"crypto/x509"
	"encoding/pem"
	"errors"
	"fmt"
	"log/slog"
	"os"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	"murder/internal/textfile"
)

const recheck = 10 * time.Second

// Config names the files.
type Config struct {
	CertFile, KeyFile string // PEM; the certificate first, then what signed it
	// ClientCAFile holds the CAs (PEM) whose client certificates are accepted; "" asks for none. Intermediate
	// CAs that CertFile lacks are taken from it too.
	ClientCAFile      string
	RequireClientCert bool         // refuse clients without a certificate; needs ClientCAFile
	MinVersion        uint16       // 0 means TLS 1.2
	Logger            *slog.Logger // nil discards
}

// Server is a certificate that follows its files. They are looked at during handshakes, at most
// every 10 s; files that do not fit together leave the old certificate in place and are logged. It is
// safe for concurrent use.
type Server struct {
	cfg     Config
	loaded  atomic.Pointer[loaded]
	checked atomic.Int64 // unix nanoseconds of the last look
	mu      sync.Mutex   // held while reading
	seen    [3]stamp
}

type loaded struct {
	cert    tls.Certificate
	clients *x509.CertPool
}

// stamp is what tells one version of a file from the next.
type stamp struct {
	modified time.Time
	size     int64
}

// Load reads the files.
func Load(cfg Config) (*Server, error) {
	if cfg.MinVersion == 0 {
		cfg.MinVersion = tls.VersionTLS12
	}
	if cfg.Logger == nil {
		cfg.Logger = slog.New(slog.DiscardHandler)
	}
	s := &Server{cfg: cfg}
	if err := s.Reload(); err != nil {
		return nil, err
	}
	s.checked.Store(time.Now().UnixNano())
	return s, nil
}

// Reload reads the files now. On error the old certificate stays.
func (s *Server) Reload() error {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.seen = s.stamps()
	return s.read()
}

func (s *Server) read() error {
	var l loaded
	var err error
	if l.cert, err = LoadPair(s.cfg.CertFile, s.cfg.KeyFile); err != nil {
		return fmt.Errorf("loading certificate %s with key %s: %w", s.cfg.CertFile, s.cfg.KeyFile, err)
	}
	if s.cfg.ClientCAFile != "" {
		if l.clients, err = LoadCAs(s.cfg.ClientCAFile); err != nil {
			return err
		}
		if err := completeChain(&l.cert, s.cfg.ClientCAFile); err != nil {
			return err
		}
	}
	s.loaded.Store(&l)
	return nil
}

func (s *Server) stamps() (stamps [3]stamp) {
	for i, file := range []string{s.cfg.CertFile, s.cfg.KeyFile, s.cfg.ClientCAFile} {
		if info, err := os.Stat(file); err == nil {
			stamps[i] = stamp{info.ModTime(), info.Size()}
		}
	}
	return stamps
}

// current returns the certificate, after a look at the files if the last was a while ago.
func (s *Server) current() *loaded {
	now, last := time.Now().UnixNano(), s.checked.Load()
	if now-last >= int64(recheck) && s.checked.CompareAndSwap(last, now) {
		s.refresh()
	}
	return s.loaded.Load()
}

func (s *Server) refresh() {
	s.mu.Lock()
	defer s.mu.Unlock()
	stamps := s.stamps()
	if stamps == s.seen {
		return
	}
	s.seen = stamps
	if err := s.read(); err != nil {
		s.cfg.Logger.Error("certificate reload failed; keeping the old one", "file", s.cfg.CertFile, "err", err)
		return
	}
	s.cfg.Logger.Info("certificate reloaded", "file", s.cfg.CertFile, "expires", s.Expires())
}

// Expires returns the end of the certificate's validity.
func (s *Server) Expires() time.Time { return s.loaded.Load().cert.Leaf.NotAfter }

// TLS returns a configuration for a listener. protocols are the names for ALPN (RFC 7301): imap,
// pop3, managesieve; a client that asks for others only is refused, one that asks for none is not.
func (s *Server) TLS(protocols ...string) *tls.Config {
	type made struct {
		of *loaded
		*tls.Config
	}
	var last atomic.Pointer[made] // which connections share
	return &tls.Config{
		MinVersion: s.cfg.MinVersion,
		// Tickets are sealed with the keys of the outer configuration, so sessions outlive a reload.
		GetConfigForClient: func(*tls.ClientHelloInfo) (*tls.Config, error) {
			l := s.current()
			if m := last.Load(); m != nil && m.of == l {
				return m.Config, nil
			}
			cfg := &tls.Config{
				MinVersion:   s.cfg.MinVersion,
				NextProtos:   protocols,
				Certificates: []tls.Certificate{l.cert},
			}
			if l.clients != nil {
				cfg.ClientCAs, cfg.ClientAuth = l.clients, tls.VerifyClientCertIfGiven
				if s.cfg.RequireClientCert {
					cfg.ClientAuth = tls.RequireAndVerifyClientCert
				}
			}
			last.Store(&made{l, cfg})
			return cfg, nil
		},
	}
}

// readPEM reads a file without the blanks around its lines, which a copy from a document brings along.
func readPEM(file string) ([]byte, error) {
	text, err := textfile.ReadSmall(file)
	lines := bytes.Split(text, []byte("\n"))
	for i, line := range lines {
		lines[i] = bytes.TrimSpace(line)
	}
	return bytes.Join(lines, []byte("\n")), err
}

// LoadPair reads a certificate and its key in PEM, which may stand in one file.
func LoadPair(certFile, keyFile string) (tls.Certificate, error) {
	cert, err := readPEM(certFile)
	if err != nil {
		return tls.Certificate{}, err
	}
	key, err := readPEM(keyFile)
	if err != nil {
		return tls.Certificate{}, err
	}
	pair, err := tls.X509KeyPair(cert, key)
	return pair, mistake(cert, key, err)
}

// mistake adds to an error what people get wrong with such files.
func mistake(cert, key []byte, err error) error {
	begin := []byte("-----BEGIN ")
	switch {
	case err == nil:
		return nil
	case bytes.Contains(key, []byte("ENCRYPTED")):
		return errors.New(`the key asks for a passphrase; "openssl pkey -in KEY -out NEW" writes it without one`)
	case !bytes.Contains(cert, begin) || !bytes.Contains(key, begin):
		return fmt.Errorf("%w; want PEM, which begins with %q: convert other formats with openssl x509, pkey or pkcs12", err, begin)
	case strings.Contains(err.Error(), "not match"):
		return fmt.Errorf("%w; the server's own certificate must come first in its file, before the CA certificates", err)
	}
	return err
}

// LoadCAs reads a file of authorities in PEM.
func LoadCAs(file string) (*x509.CertPool, error) {
	text, err := readPEM(file)
	if err != nil {
		return nil, fmt.Errorf("loading CA certificates: %w", err)
	}
	pool := x509.NewCertPool()
	if pool.AppendCertsFromPEM(text) {
		return pool, nil
	}
	// AppendCertsFromPEM skips what it cannot parse, and does not say why.
	for block, rest := pem.Decode(text); block != nil; block, rest = pem.Decode(rest) {
		if _, err := x509.ParseCertificate(block.Bytes); err != nil && block.Type == "CERTIFICATE" {
			return nil, fmt.Errorf("loading authorities: the certificate in %s is invalid and must be reissued: %w", file, err)
		}
	}
	return nil, fmt.Errorf("loading authorities: no certificate in %s; want PEM, to which \"openssl x509 -inform DER\" converts", file)
}

// ParseVersion reads "1.2" or "1.3"; "" means 1.2.
func ParseVersion(s string) (uint16, error) {
	switch s {
	case "", "1.2":
		return tls.VersionTLS12, nil
	case "1.3":
		return tls.VersionTLS13, nil
	}
	return 0, fmt.Errorf("unknown TLS version %q: want 1.2 or 1.3", s)
}
