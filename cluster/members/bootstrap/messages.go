package bootstrap

import (
	"bytes"
	"context"
	"crypto/hmac"
	"crypto/rand"
	"crypto/sha256"
	"crypto/tls"
	"crypto/x509"
	"encoding/json"
	"errors"
	"fmt"
	"math/big"
	"slices"
	"strings"
	"sync"
	"time"

	"murder/cluster/peer/identity"
	"murder/cluster/peer/outcome"
	"murder/cluster/peer/transport"
	"murder/internal/listen"
)

const (
	askLimit   = 3 * time.Second
	maxMessage = 16 << 10
)

// question is what a node without a cluster says about itself, reply what it hears.
type question struct {
	Node    string        `json:"node"`
	Role    identity.Role `json:"role"`
	Address string        `json:"address"`
	Peers   []string      `json:"peers"`
	// Cluster is set by a member that has lost sight of its cluster, and reminds others of it (remind.go).
	Cluster string `json:"cluster,omitempty"`
}

type reply struct {
	Node   string   `json:"node"`
	Member bool     `json:"member"`
	Token  string   `json:"token,omitempty"` // of a member that can give one
	Why    string   `json:"why,omitempty"`   // a member gives none
	Peers  []string `json:"peers"`           // whom a node without a cluster expects
	Was    string   `json:"was,omitempty"`   // what a member has reminded it of

	Evicted bool `json:"evicted,omitempty"` // the sender of a reminder was removed automatically, and should join again
}

// askAll asks all other coordinators at the same time; silent says of each that gave no answer why.
func (n *Node) askAll(ctx context.Context, cluster string) (replies []reply, silent []string) {
	var mu sync.Mutex
	var wg sync.WaitGroup
	for _, addr := range n.Peers {
		if addr == n.Port.Advertise {
			continue
		}
		wg.Go(func() {
			r, err := n.askOne(ctx, addr, cluster)
			mu.Lock()
			defer mu.Unlock()
			if err != nil {
				silent = append(silent, fmt.Sprintf("%s (%v)", addr, err))
				return
			}
			replies = append(replies, r)
		})
	}
	wg.Wait()
	slices.Sort(silent)
	slices.SortFunc(replies, func(a, b reply) int { return strings.Compare(a.Node, b.Node) })
	return replies, silent
}

func (n *Node) askOne(ctx context.Context, addr, cluster string) (r reply, err error) {
	ctx, cancel := context.WithTimeout(ctx, askLimit)
	defer cancel()
	conn, err := n.Port.DialTLS(ctx, addr, clientConfig())
	if err != nil {
		return r, err
	}
	defer conn.Close()
	stop := context.AfterFunc(ctx, func() { conn.NetConn().Close() })
	defer stop()
	q := question{Node: n.ID, Role: n.Role.Member(), Address: n.Port.Advertise, Peers: n.Peers, Cluster: cluster}
	secret := n.secretFor(n.Role)
	if err := send(conn, secret, "question", q); err != nil {
		return r, err
	}
	if _, err := receive(conn, "reply", &r, secret); err != nil {
		return r, fmt.Errorf("%w: does it have the same bootstrap secret?", err)
	}
	return r, nil
}

// clientConfig takes any certificate: both ends prove over the connection that they know the secret.
func clientConfig() *tls.Config {
	return &tls.Config{MinVersion: tls.VersionTLS13, NextProtos: []string{identity.ProtocolBoot}, InsecureSkipVerify: true}
}

// Serve answers a node that has no cluster.
func (n *Node) Serve(ctx context.Context, conn *tls.Conn) {
	ctx, cancel := context.WithTimeout(ctx, askLimit)
	defer cancel()
	conn.SetDeadline(time.Now().Add(askLimit))
	var q question
	secret, err := receive(conn, "question", &q, n.Secret, n.FrontendSecret)
	if err == nil && !isFrontendOrAgent(q.Role) && !hmac.Equal(secret, n.Secret) {
		err = errors.New("it wants to join as a coordinator, but has the bootstrap secret for frontends and agents")
	}
	if err == nil {
		err = listen.Protect(ctx)
	}
	if err != nil {
		n.Log.Warn("bootstrap request refused", "peer", conn.RemoteAddr().String(), "err", err)
		return
	}
	r := reply{Node: n.ID, Peers: n.Peers, Member: n.Member()}
	if q.Cluster != "" && !r.Member {
		n.hear(q)
	}
	r.Was = n.was()

	asking, stop := context.WithTimeout(ctx, askLimit/3) // without a leader the reply must still get there
	defer stop()
	if r.Member && q.Cluster != "" {
		r.Evicted = n.Evicted(asking, q.Cluster, q.Node)
	}
	if r.Member && q.Cluster == "" && (isFrontendOrAgent(q.Role) || slices.Contains(r.Peers, q.Address)) {
		if r.Token, err = n.Token(asking, q.Role); err != nil {
			n.Log.Warn("cannot create a token for a joining node", "joining", q.Node, "err", err)
			if outcome.ClassOf(err) == outcome.ClassRefused {
				r.Why = err.Error()
			}
		}
	}
	_ = send(conn, secret, "reply", r) // the other node retries
}

// A message is the proof (32 octets), then JSON.

func prove(conn *tls.Conn, secret []byte, what string, body []byte) ([]byte, error) {
	state := conn.ConnectionState()
	binding, err := state.ExportKeyingMaterial(identity.ProtocolBoot+" "+what, nil, sha256.Size)
	if err != nil {
		return nil, err
	}
	mac := hmac.New(sha256.New, secret)
	mac.Write(binding)
	mac.Write(body)
	return mac.Sum(nil), nil
}

func send[M question | reply](conn *tls.Conn, secret []byte, what string, v M) error {
	body, err := json.Marshal(v)
	if err != nil {
		return err
	}
	proof, err := prove(conn, secret, what, body)
	if err != nil {
		return err
	}
	_, err = conn.Write(transport.AppendFrame(nil, transport.FrameCall, 0, func(dst []byte) []byte { return append(append(dst, proof...), body...) }))
	return err
}

// receive reads a message, and returns the one of the secrets that its sender knows.
func receive[M question | reply](conn *tls.Conn, what string, v *M, secrets ...[]byte) ([]byte, error) {
	f, err := transport.ReadFrame(conn)
	switch {
	case err != nil:
		return nil, err
	case f.Kind != transport.FrameCall || len(f.Payload) < sha256.Size || len(f.Payload) > maxMessage:
		return nil, transport.ErrShort
	}

	proof, body := f.Payload[:sha256.Size], f.Payload[sha256.Size:]
	for _, secret := range secrets {
		if len(secret) == 0 { // not configured
			continue
		}
		want, err := prove(conn, secret, what, body)
		if err != nil {
			return nil, err
		}
		if hmac.Equal(proof, want) {
			return secret, json.NewDecoder(bytes.NewReader(body)).Decode(v)
		}
	}
	return nil, errors.New("it has a different bootstrap secret")
}

// ServerConfig is for connections on which only the secret counts: the certificate is worth nothing.
func ServerConfig(now time.Time) (*tls.Config, error) {
	key, _, err := identity.NewNodeKey()
	if err != nil {
		return nil, err
	}
	tmpl := &x509.Certificate{SerialNumber: big.NewInt(1), NotBefore: now.Add(-time.Hour), NotAfter: now.AddDate(10, 0, 0)}
	der, err := x509.CreateCertificate(rand.Reader, tmpl, tmpl, key.Public(), key)
	if err != nil {
		return nil, err
	}
	return &tls.Config{
		MinVersion: tls.VersionTLS13, NextProtos: []string{identity.ProtocolBoot}, SessionTicketsDisabled: true,
		Certificates: []tls.Certificate{{Certificate: [][]byte{der}, PrivateKey: key}},
	}, nil
}
