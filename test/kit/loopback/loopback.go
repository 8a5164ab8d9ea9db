// Package loopback hands out addresses below 127/8, so that several test clusters, each on the
// ports that its programs expect, can live on one machine at once.
package loopback

import (
	"errors"
	"fmt"
	"math/rand/v2"
	"net"
	"runtime"
	"syscall"
	"time"
)

// lockPort is held on host 254 of a net for as long as it is claimed.
const lockPort = 39054

// ErrOneAddress is returned where the system has 127.0.0.1 alone.
var ErrOneAddress = errors.New("this system has only one loopback address")

// Net is a claimed net of 254 addresses.
type Net struct {
	prefix string
	lock   net.Listener
}

// Claim finds a net that no other run on this machine uses. Claims of dead processes vanish with
// them. It fails with ErrOneAddress on systems that route 127.0.0.1 alone.
func Claim() (*Net, error) {
	if runtime.GOOS != "linux" {
		return nil, ErrOneAddress
	}
	var last error
	for range 50 {
		n, err := ClaimPrefix(fmt.Sprintf("127.%d.%d", 100+rand.IntN(100), 1+rand.IntN(250)))
		if err == nil {
			return n, nil
		}
		last = err
	}
	return nil, fmt.Errorf("claiming a loopback net: %w", last)
}

// ClaimPrefix claims a particular net, whose addresses must be local.
func ClaimPrefix(prefix string) (*Net, error) {
	lock, err := net.Listen("tcp", fmt.Sprintf("%s.254:%d", prefix, lockPort))
	if err != nil {
		return nil, err
	}
	return &Net{prefix: prefix, lock: lock}, nil
}

// ClaimOrWait is Claim, but where the system has only 127.0.0.1 it waits until no other test uses that address.
func ClaimOrWait() (*Net, error) {
	n, err := Claim()
	if !errors.Is(err, ErrOneAddress) {
		return n, err
	}
	for {
		lock, err := net.Listen("tcp", fmt.Sprintf("127.0.0.1:%d", lockPort))
		if err == nil {
			return &Net{prefix: "127.91.1", lock: lock}, nil // murderd dev finds that it is not routed, and uses 127.0.0.1
		}
		if !errors.Is(err, syscall.EADDRINUSE) {
			return nil, fmt.Errorf("claiming 127.0.0.1: %w", err)
		}
		<-time.After(100 * time.Millisecond) // a port does not signal that it is free
	}
}

// Prefix is the first three parts of every address, "127.104.7".
func (n *Net) Prefix() string { return n.prefix }

// Host is one address of the net.
func (n *Net) Host(last int) string { return fmt.Sprintf("%s.%d", n.prefix, last) }

// Release gives the net back.
func (n *Net) Release() error { return n.lock.Close() }
