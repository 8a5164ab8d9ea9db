// Package tlsconf builds TLS configurations from files that may change at any time, and lists when the certificates that a
// node presents or depends on expire. It also generates a self-signed certificate for trials.
package tlsconf

import (
	"bytes"
	"crypto/tls"
	"crypto/x509"
	"encoding/pem"
	"errors"
	"fmt"
	"strings"
	"sync/atomic"
	"time"

	"murder/internal/textfile"
)

// ErrNoClientCAs means that a reload would admit clients without a certificate.
var ErrNoClientCAs = errors.New("tls.client_ca_file cannot be removed while tls.require_client_cert is in effect: restart murderd to change both")

// Config names the files.
type Config struct {
	CertFile, KeyFile string // PEM; the certificate first, then what signed it
	// ClientCAFile holds the CAs (PEM) whose client certificates are accepted; "" asks for none. Intermediate
	// CAs that CertFile lacks are taken from it too.
	ClientCAFile      string
	RequireClientCert bool   // refuse clients without a certificate; needs ClientCAFile
	MinVersion        uint16 // 0 means TLS 1.2
}

// Server is the certificate of the listeners. It is safe for concurrent use.
type Server struct {
	cfg   Config
	files atomic.Pointer[Files]
}

// Load reads the files once.
func Load(cfg Config) (*Server, error) {
	if cfg.MinVersion == 0 {
		cfg.MinVersion = tls.VersionTLS12
	}
	files, err := Open(Paths{Cert: cfg.CertFile, Key: cfg.KeyFile, CA: cfg.ClientCAFile})
	if err != nil {
		return nil, err
	}
	s := &Server{cfg: cfg}
	return s, s.Serve(files)
}

// Serve uses other files for all further handshakes.
func (s *Server) Serve(files *Files) error {
	if s.cfg.RequireClientCert && files.CAs() == nil {
		return ErrNoClientCAs
	}
	s.files.Store(files)
	return nil
}

// Expires returns when the first certificate of the chain expires.
func (s *Server) Expires() time.Time { return s.files.Load().Expiry().At }

// TLS returns a configuration for a listener. protocols are the names for ALPN (RFC 7301): imap,
// pop3, managesieve; a client that asks for others only is refused, one that asks for none is not.
func (s *Server) TLS(protocols ...string) *tls.Config {
	type made struct {
		of *content
		*tls.Config
	}
	var last atomic.Pointer[made] // which connections share
	return &tls.Config{
		MinVersion: s.cfg.MinVersion,
		// Tickets are sealed with the keys of the outer configuration, so sessions outlive a reload.
		GetConfigForClient: func(*tls.ClientHelloInfo) (*tls.Config, error) {
			l := s.files.Load().content.Load()
			if m := last.Load(); m != nil && m.of == l {
				return m.Config, nil
			}
			cfg := &tls.Config{
				MinVersion:   s.cfg.MinVersion,
				NextProtos:   protocols,
				Certificates: []tls.Certificate{l.pair},
			}
			if l.pool != nil {
				cfg.ClientCAs, cfg.ClientAuth = l.pool, tls.VerifyClientCertIfGiven
				cfg.VerifyConnection = func(state tls.ConnectionState) error {
					if ca := ofChains(state.VerifiedChains, 1); !ca.IsZero() && !state.DidResume { // a ticket has the chains of an earlier file
						l.clients.record(ca.Subject, ca)
					}
					return nil
				}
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

// mistake adds to an error what people get wrong with such files.
func mistake(cert, key []byte, err error) error {
	begin := []byte("-----BEGIN ")
	switch {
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
	f, err := Open(Paths{CA: file})
	if err != nil {
		return nil, err
	}
	return f.CAs(), nil
}

// parseCertificates skips what is no valid certificate.
func parseCertificates(text []byte) (list []*x509.Certificate) {
	for block, rest := pem.Decode(text); block != nil; block, rest = pem.Decode(rest) {
		if c, err := x509.ParseCertificate(block.Bytes); err == nil && block.Type == "CERTIFICATE" {
			list = append(list, c)
		}
	}
	return list
}

func parseCAs(text []byte, file string) (*x509.CertPool, error) {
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
