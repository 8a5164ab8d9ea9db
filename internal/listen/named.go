package listen

import (
	"bufio"
	"bytes"
	"encoding/binary"
	"errors"
	"fmt"
	"io"
	"log/slog"
	"math"
	"net"
	"net/netip"
	"os"
	"time"

	"github.com/pires/go-proxyproto"
	"github.com/pires/go-proxyproto/tlvparse"
)

// Trusts reports whether a connection comes from one of the trusted addresses.
func Trusts(trusted []netip.Prefix, from netip.Addr) bool {
	for _, p := range trusted {
		if p.Contains(from.WithZone("")) {
			return true
		}
	}
	return false
}

// named returns who is at the other end of a connection that has just been accepted, and whom the client
// has called: the addresses of the socket, or, if it comes from a trusted proxy, those in the header of
// the PROXY protocol that must then come first. It reads that header and no octet more, so conn is good
// for everything that a socket is good for.
//
// It also reports whether the header says that the client reached the proxy with TLS (HAProxy:
// proxy-protocol.txt, section 2.2.6, PP2_CLIENT_SSL).
func named(conn net.Conn, trusted []netip.Prefix) (peer, local netip.AddrPort, tls bool, err error) {
	peer, local = AddrPort(conn.RemoteAddr()), AddrPort(conn.LocalAddr())
	if !Trusts(trusted, peer.Addr()) {
		return peer, local, false, nil
	}
	conn.SetReadDeadline(time.Now().Add(headerTimeout))
	defer conn.SetReadDeadline(time.Time{})
	header, err := readHeader(conn)
	if errors.Is(err, os.ErrDeadlineExceeded) {
		err = fmt.Errorf("%w: %w", errLate, err)
	}
	if err != nil {
		return peer, local, false, fmt.Errorf("reading the PROXY header of %s: %w", peer, err)
	}
	if header.Command.IsLocal() { // the proxy speaks for itself: a health check
		return peer, local, false, nil
	}
	source, destination, ok := header.TCPAddrs()
	if !ok {
		return peer, local, false, fmt.Errorf("reading the PROXY header of %s: it has no TCP client address", peer)
	}
	extensions, _ := header.TLVs() // malformed ones prove no TLS
	ssl, _ := tlvparse.FindSSL(extensions)
	return AddrPort(source), AddrPort(destination), ssl.ClientSSL(), nil
}

// LogBadHeader logs an error of Slots.Named, unless the connection was only a TCP health check, or was evicted.
func LogBadHeader(log *slog.Logger, err error) {
	if !errors.Is(err, errHealthCheck) && !errors.Is(err, ErrEvicted) {
		log.Warn("cannot determine the client's address", "err", err,
			"hint", "each address in proxies must send a valid PROXY header")
	}
}

// headerTimeout is how long a proxy may take to name its client.
const headerTimeout = 5 * time.Second

// errLate is what to do about a header that does not come in time.
//
// Amazon's Network Load Balancer sends it with the client's first data by default, and such a client waits for our
// greeting.
var errLate = fmt.Errorf("none within %s; configure the load balancer to send it immediately, not with the client's first data "+
	"(Amazon's: target group attribute proxy_protocol_v2.client_to_server.header_placement = on_first_ack)", headerTimeout)

const (
	longestV1 = 107
	shortV2   = 16 // whose last two octets say how much more there is
)

// The extensions of a header may be as long as its length can say. Only trusted proxies are listened to.
func init() { proxyproto.MaxV2HeaderSize = math.MaxUint16 }

// readHeader takes exactly the header off r.
func readHeader(r io.Reader) (*proxyproto.Header, error) {
	raw := make([]byte, 1, longestV1)
	if _, err := io.ReadFull(r, raw); err != nil {
		if disconnected(err) {
			err = fmt.Errorf("%w: %w", errHealthCheck, err)
		}
		return nil, err
	}
	more := func(n int) error {
		raw = append(raw, make([]byte, n)...)
		_, err := io.ReadFull(r, raw[len(raw)-n:])
		return err
	}
	if raw[0] == proxyproto.SIGV2[0] {
		if err := more(shortV2 - 1); err != nil {
			return nil, err
		}
		n := int(binary.BigEndian.Uint16(raw[shortV2-2:]))
		if !bytes.HasPrefix(raw, proxyproto.SIGV2) {
			return nil, proxyproto.ErrNoProxyProtocol
		}
		if err := more(n); err != nil {
			return nil, err
		}
	} else {
		for len(raw) < longestV1 && raw[len(raw)-1] != '\n' && raw[0] == proxyproto.SIGV1[0] {
			if err := more(1); err != nil {
				return nil, err
			}
		}
	}
	return proxyproto.Read(bufio.NewReaderSize(bytes.NewReader(raw), len(raw)))
}
