package transport

import (
	"context"
	"net"
	"strings"
	"sync"
	"time"

	"github.com/hashicorp/raft"

	"murder/cluster/peer/identity"
)

// raftStream is the part of the port that raft uses.
type raftStream struct {
	port *Port
	once sync.Once
	done chan struct{}
}

func (s *raftStream) Dial(addr raft.ServerAddress, timeout time.Duration) (net.Conn, error) {
	ctx, cancel := context.WithTimeout(s.port.ctx, timeout)
	defer cancel()
	node, at, _ := strings.Cut(string(addr), nodeEnd)
	conn, err := s.port.dial(ctx, at, identity.RaftProtocol(s.port.Epoch.Load()), node)
	if err != nil {
		return nil, err
	}
	return s.port.track(conn, node), nil
}

func (s *raftStream) Accept() (net.Conn, error) {
	select {
	case conn := <-s.port.raftConns:
		return conn, nil
	case <-s.done:
	case <-s.port.ctx.Done():
	}
	return nil, net.ErrClosed
}

func (s *raftStream) Close() error {
	s.once.Do(func() { close(s.done) })
	return nil
}

func (s *raftStream) Addr() net.Addr { return advertisedAddr(s.port.Advertise) }
