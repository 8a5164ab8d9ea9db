package removal

import (
	"context"
	"crypto/tls"
	"encoding/json"
	"io"
	"time"

	"murder/cluster/admin"
	"murder/cluster/members/membership"
	"murder/cluster/members/pki"
	"murder/cluster/peer/identity"
	"murder/cluster/peer/transport"
	"murder/cluster/service"
	"murder/fsm"
)

// A connection with identity.ProtocolRemoval carries one request and one response, in JSON.

const (
	exchangeLimit = 3 * time.Second
	maxMessage    = 128 << 10
)

type request struct {
	Registered uint64 `json:"registered,omitempty"` // a log index at which the node was a member; 0 if it knows none
	Suspended  bool   `json:"suspended,omitempty"`  // it refuses logins
	Saved      bool   `json:"saved,omitempty"`      // and will do so after a restart
}

type response struct {
	Verdict     verdict               `json:"verdict"`
	Successions []identity.Succession `json:"successions,omitempty"`
}

type verdict string

const (
	undecided verdict = ""
	member    verdict = "member"
	removed   verdict = "removed"
)

// ask returns the verdict of the coordinator at an address.
func ask(ctx context.Context, port *transport.Port, addr string, req request) verdict {
	ctx, cancel := context.WithTimeout(ctx, exchangeLimit)
	defer cancel()
	keys := port.Keys.Load()
	config := keys.ClientConfig(identity.ProtocolRemoval, "")
	config.VerifyConnection = nil // it takes the response to verify the peer, and the request has no secret
	conn, err := port.DialTLS(ctx, addr, config)
	if err != nil {
		return undecided
	}
	defer conn.Close()
	defer context.AfterFunc(ctx, func() { _ = conn.NetConn().Close() })()

	var resp response
	if err := json.NewEncoder(conn).Encode(req); err != nil {
		return undecided
	}
	if err := json.NewDecoder(io.LimitReader(conn, maxMessage)).Decode(&resp); err != nil {
		return undecided
	}

	peer, err := keys.IdentifyLater(conn.ConnectionState().PeerCertificates, resp.Successions)
	if err != nil || peer.Role != identity.Coordinator {
		return undecided
	}
	return resp.Verdict
}

// Serve tells a present or former member whether it has been removed, and records its confirmation.
func Serve(ctx context.Context, h *service.Host, conn *tls.Conn) {
	keys, chain, successions := h.Port.Keys.Load(), conn.ConnectionState().PeerCertificates, pki.Successions(h.State())
	peer, err := keys.IdentifyEarlier(chain, successions)
	if err != nil || h.Role != identity.Coordinator || !h.Member() {
		return
	}

	var req request
	_ = conn.SetDeadline(time.Now().Add(exchangeLimit)) // on a closed connection the read fails too
	if err := json.NewDecoder(io.LimitReader(conn, maxMessage)).Decode(&req); err != nil {
		return
	}

	ctx, cancel := context.WithTimeout(ctx, service.CallTimeout)
	defer cancel()
	resp := response{Verdict: removed, Successions: successions} // a rotation waits for every member
	if keys.Trusts(chain) {
		resp.Verdict = decide(ctx, h, peer, req)
	}
	if resp.Verdict == removed && req.Saved {
		_ = confirm(ctx, h, func(n admin.RemovedNode) bool { return n.ID == peer.Node && n.Admission == peer.Admission }) // the node asks again
	}
	_ = json.NewEncoder(conn).Encode(resp) // likewise
}

// decide allows for a local map that is behind: it may have neither the node's join nor its removal.
func decide(ctx context.Context, h *service.Host, peer identity.Member, req request) verdict {
	v, keys := h.State(), h.Port.Keys.Load()
	switch local := lookUp(v, peer); {
	case local == member && !req.Suspended && keys.CheckCurrent(peer) == nil:
		return undecided // nothing would change, so spare the barrier
	case local == removed && req.Registered != 0 && v.Index() >= req.Registered:
		return removed
	}

	if _, err := h.Barrier(ctx); err != nil {
		return undecided
	}
	if keys.CheckCurrent(peer) != nil { // without the pinned key it receives no more locks either
		return removed
	}
	return lookUp(h.State(), peer)
}

func lookUp(v *fsm.View, peer identity.Member) verdict {
	rec, ok := v.Node(peer.Node)
	if !ok || membership.RoleOf(rec.Role) != peer.Role || peer.Admission < membership.Admission(v, peer.Node) {
		return removed
	}
	return member
}
