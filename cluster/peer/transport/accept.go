package transport

import (
	"context"
	"crypto/tls"
	"net"
	"net/netip"
	"time"

	"murder/cluster/peer/identity"
	"murder/internal/listen"
	"murder/internal/openfiles"
)

const (
	maxConnections = 2048 // of members, apart from Raft's
	// Connections without a member's certificate. Their descriptors come from the node's own reserve.
	minStrangers, maxStrangers = 64, 512
	// maxJoins is low because each may send a whole frame before it is authenticated.
	maxJoins  = 16
	joinGrace = time.Second
)

// portSlots are separate, so that no connection without a certificate takes a member's slot.
type portSlots struct{ strangers, joins, members *listen.Slots }

func (p *Port) acceptLoop() {
	log := p.log.With("protocol", "cluster")
	slots := portSlots{
		// Without a grace, a member is never refused before it can show its certificate.
		strangers: listen.NewSlots(listen.Limits{Total: min(max(openfiles.Limit()/16, minStrangers), maxStrangers)}, log),
		joins:     listen.NewSlots(listen.Limits{Total: maxJoins, Grace: joinGrace}, log),
		members:   listen.NewSlots(listen.Limits{Total: maxConnections}, log),
	}

	err := p.listeners.Serve(p.Ln, log, func(raw net.Conn) { p.acceptOne(raw, slots) })
	if err != nil {
		log.Error("cluster port: accepting failed", "err", err)
	}
}

// acceptOne takes a slot before it starts the goroutine, so that the loop cannot open more files than there are slots.
func (p *Port) acceptOne(raw net.Conn, slots portSlots) {
	stranger, err := slots.strangers.Acquire(listen.AddrPort(raw.RemoteAddr()).Addr(), func() { raw.Close() })
	if err != nil {
		raw.Close()
		return
	}

	p.wg.Go(func() {
		defer stranger.Release()
		if err := p.serveConn(raw, stranger, slots); err != nil {
			raw.Close()
			p.log.Debug("cluster port: handshake failed", "peer", raw.RemoteAddr().String(), "err", err)
		}
	})
}

// serveConn returns an error if the connection has not reached its protocol.
func (p *Port) serveConn(raw net.Conn, stranger *listen.Slot, slots portSlots) error {
	steady := newProgress(raw)
	conn, m, refused, err := p.handshake(steady)
	if err != nil {
		return err
	}

	protocol := conn.ConnectionState().NegotiatedProtocol
	joining := protocol == identity.ProtocolJoin || protocol == identity.ProtocolBoot
	member := refused == nil && m.Node != ""
	if !joining && !member {
		p.dispatch(p.ctx, conn, m, refused)
		return nil
	}

	if err := stranger.Protect(); err != nil {
		return err
	}
	stranger.Release()
	from := listen.AddrPort(raw.RemoteAddr()).Addr()
	if joining {
		return p.serveJoining(conn, from, slots.joins)
	}

	slot, err := slots.members.Acquire(from, nil)
	if err != nil {
		return err
	}
	defer slot.Release()
	if protocol == identity.ProtocolTunnel {
		p.serveTunnel(conn, raw, m)
		return nil
	}
	if protocol == identity.ProtocolReplication {
		return p.acceptStream(conn)
	}
	steady.trust()
	p.dispatch(p.ctx, conn, m, nil)
	return nil
}

// serveJoining serves a peer that can be evicted until the handler has checked its secret and called listen.Protect.
func (p *Port) serveJoining(conn *tls.Conn, from netip.Addr, joins *listen.Slots) error {
	ctx, cancel := context.WithCancel(p.ctx)
	defer cancel()
	slot, err := joins.Acquire(from, func() {
		conn.NetConn().Close()
		cancel()
	})
	if err != nil {
		return err
	}
	defer slot.Release()

	p.dispatch(listen.WithSlot(ctx, slot), conn, identity.Member{}, nil)
	return nil
}
