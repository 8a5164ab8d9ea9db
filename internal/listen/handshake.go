package listen

import (
	"context"
	"crypto/tls"
	"errors"
	"fmt"
	"io"
	"log/slog"
	"net"
	"net/netip"
	"os"
	"sync"
	"syscall"
	"time"
)

const (
	// A health check closes its connection sooner than this. A silent client that stays longer waits for a greeting.
	longestCheck = 5 * time.Second

	// Failed handshakes that one server logs in a minute.
	loggedPerAddress = 3
	loggedInAll      = 100
)

var (
	// ErrPlaintextPort is the failure of a client that starts a TLS handshake where the server expects a command.
	ErrPlaintextPort = errors.New("the client uses implicit TLS on a port without it")

	errHealthCheck = errors.New("the connection was closed without any data")
	errNoHello     = errors.New("the client did not start TLS; it may expect a port without implicit TLS")
)

// StartsTLS reports whether input begins with a TLS handshake record (RFC 8446 section 5.1).
func StartsTLS[T string | []byte](input T) bool {
	return len(input) >= 2 && input[0] == 22 && input[1] == 3
}

// Handshake runs a server's TLS handshake. Its errors are for TLSFailures.
func Handshake(ctx context.Context, conn *tls.Conn) error {
	began := time.Now()
	err := conn.HandshakeContext(ctx)
	if err == nil {
		return nil
	}

	gotHello := conn.ConnectionState().Version != 0
	timedOut := errors.Is(err, context.DeadlineExceeded) || errors.Is(err, os.ErrDeadlineExceeded)
	switch {
	case gotHello && disconnected(err):
		return fmt.Errorf("the client disconnected; it may not trust the certificate: %w", err)
	case gotHello && timedOut:
		return fmt.Errorf("the client stopped responding: %w", err)
	case disconnected(err) && time.Since(began) < longestCheck:
		return fmt.Errorf("%w: %w", errHealthCheck, err)
	case disconnected(err), timedOut:
		return fmt.Errorf("%w: %w", errNoHello, err)
	}
	return err
}

func disconnected(err error) bool {
	return errors.Is(err, io.EOF) || errors.Is(err, syscall.ECONNRESET) || errors.Is(err, syscall.EPIPE) || errors.Is(err, io.ErrClosedPipe)
}

// TLSFailures logs the failed handshakes of one server, with a rate limit. The zero value is ready. Its methods may be called
// from any goroutine.
type TLSFailures struct {
	mu         sync.Mutex
	since      time.Time // the start of the minute that is counted
	byAddress  map[netip.Addr]int
	total      int
	suppressed int // since the last logged failure
}

// Log records a failure in log, which names the client. Health checks, and failures over the limit, get the debug level.
// A peer in proxies is a health check, because a load balancer's clients have their own addresses.
func (f *TLSFailures) Log(log *slog.Logger, peer netip.Addr, proxies []netip.Prefix, err error) {
	level := slog.LevelDebug
	attrs := []slog.Attr{slog.String("err", fmt.Sprintf("%.300s", err))} // it can quote the client's lists

	closedByUs := errors.Is(err, context.Canceled) || errors.Is(err, net.ErrClosed)
	if !closedByUs && !errors.Is(err, errHealthCheck) && !Trusts(proxies, peer) {
		suppressed, ok := f.admit(peer)
		if ok {
			level = slog.LevelInfo
		}
		if suppressed > 0 {
			attrs = append(attrs, slog.Int("suppressed", suppressed))
		}
	}
	log.LogAttrs(context.Background(), level, "TLS handshake failed", attrs...)
}

// admit reports whether a failure is within the limits, and if so, how many before it were not.
func (f *TLSFailures) admit(peer netip.Addr) (suppressed int, ok bool) {
	f.mu.Lock()
	defer f.mu.Unlock()

	if time.Since(f.since) >= time.Minute {
		f.since, f.byAddress, f.total = time.Now(), make(map[netip.Addr]int), 0
	}
	if f.byAddress[peer] >= loggedPerAddress || f.total >= loggedInAll {
		f.suppressed++
		return 0, false
	}

	f.byAddress[peer]++
	f.total++
	suppressed, f.suppressed = f.suppressed, 0
	return suppressed, true
}
