package transport

import (
	"context"
	"errors"
	"sync"

	"murder/cluster/peer/identity"
	"murder/cluster/peer/outcome"
)

// LinkSet holds at most one link to each node, opened when it is first needed.
type LinkSet struct {
	port *Port
	self Self

	mu     sync.Mutex
	links  map[string]*Link
	dials  map[string]chan struct{} // closed when a dial under way has ended
	closed bool
}

// NewLinkSet makes the links of this node, which go out through its port.
func NewLinkSet(p *Port, self Self) *LinkSet {
	return &LinkSet{port: p, self: self, links: make(map[string]*Link), dials: make(map[string]chan struct{})}
}

func (s *LinkSet) open(ctx context.Context, node, addr string) (*Link, error) {
	want := node
	if node == addr { // a hint: any coordinator will do
		want = ""
	}
	conn, err := s.port.dial(ctx, addr, identity.ProtocolRPC, want)
	if err != nil {
		return nil, err
	}
	peer, err := s.port.Keys.Load().Verify(conn.ConnectionState().PeerCertificates)
	if err == nil && want == "" && peer.Role != identity.Coordinator { // it could claim to lead
		err = outcome.NotProposed("the %s %s responds at %s, and no coordinator", peer.Role, peer.Node, addr)
	}
	if err != nil {
		conn.Close()
		return nil, err
	}

	l, epoch, err := openLink(conn, node, s.self)
	if peer.Role == identity.Coordinator {
		s.port.Meet(epoch, node)
	} else {
		s.port.MeetLearner(epoch, peer.Node)
	}
	return l, err
}

// Get returns the link to a node, and opens it if need be. For a node whose id is not known its address stands in.
func (s *LinkSet) Get(ctx context.Context, node, addr string) (*Link, error) {
	for {
		s.mu.Lock()
		if s.closed {
			s.mu.Unlock()
			return nil, outcome.NotProposed("this node is stopping")
		}
		if l := s.links[node]; l != nil {
			if l.Alive() {
				s.mu.Unlock()
				return l, nil
			}
			delete(s.links, node)
		}
		dialling := s.dials[node]
		if dialling == nil {
			dialling = make(chan struct{})
			s.dials[node] = dialling
			s.mu.Unlock()
			return s.dial(ctx, node, addr, dialling)
		}
		s.mu.Unlock()
		select {
		case <-dialling:
		case <-ctx.Done():
			return nil, outcome.NotProposed("connecting to node %s: %v", node, ctx.Err())
		}
	}
}

func (s *LinkSet) dial(ctx context.Context, node, addr string, dialling chan struct{}) (*Link, error) {
	l, err := s.open(ctx, node, addr)
	s.mu.Lock()
	delete(s.dials, node)
	close(dialling)
	if err == nil && s.closed {
		s.mu.Unlock()
		l.close()
		return nil, outcome.NotProposed("this node is stopping")
	}
	if err == nil {
		s.links[node] = l
	}
	s.mu.Unlock()
	var f *outcome.Failure
	if err != nil && !errors.As(err, &f) {
		err = outcome.NotProposed("%w", err)
	}
	return l, err
}

// Drop closes the link to a node, if there is one: its pending requests are to be tried elsewhere.
func (s *LinkSet) Drop(node string) {
	s.mu.Lock()
	l := s.links[node]
	delete(s.links, node)
	s.mu.Unlock()
	if l != nil {
		l.close()
	}
}

// Peek returns the link to a node if it is open.
func (s *LinkSet) Peek(node string) *Link {
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.links[node]
}

func (s *LinkSet) Close() {
	s.mu.Lock()
	s.closed = true
	links := s.links
	s.links = make(map[string]*Link)
	s.mu.Unlock()
	for _, l := range links {
		l.close()
	}
}
