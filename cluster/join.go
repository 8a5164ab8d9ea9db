package cluster

import (
	"context"
	"crypto/rand"
	"crypto/tls"
	"crypto/x509"
	"encoding/json"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"time"

	"github.com/hashicorp/raft"

	"murder/cluster/admin"
	"murder/cluster/consensus/storage"
	"murder/cluster/members/bootstrap"
	"murder/cluster/members/jointoken"
	"murder/cluster/members/membership"
	"murder/cluster/peer/gossip"
	"murder/cluster/peer/identity"
	"murder/cluster/peer/outcome"
	"murder/cluster/peer/transport"
	"murder/cluster/service"
	"murder/fsm"
)

const (
	joinLimit   = 30 * time.Second
	clusterIDs  = 16      // letters of a cluster id
	maxJoinSize = 1 << 20 // a backend sends the names of its mailboxes
)

// Init makes a new cluster with this node as its first voter.
func (n *Node) Init(ctx context.Context, req admin.InitRequest) (admin.InitAnswer, error) {
	answer := admin.InitAnswer{ClusterID: req.ClusterID}
	if n.cfg.Role.Member() != identity.Coordinator {
		return answer, outcome.Refuse("node %s has the role %s: create the cluster on a coordinator", n.cfg.NodeID, n.cfg.Role)
	}
	if answer.ClusterID == "" {
		answer.ClusterID = strings.ToLower(rand.Text()[:clusterIDs])
	}
	if !identity.ValidID(answer.ClusterID) {
		return answer, outcome.Refuse("cluster id %q: use 1 to 63 letters, digits, dots, hyphens and underscores", answer.ClusterID)
	}
	if e := n.engine.Load(); e != nil {
		return initAgain(n, e, req)
	}

	id := &identity.Identity{ClusterID: answer.ClusterID, NodeID: n.cfg.NodeID, Role: identity.Coordinator}
	if !req.Force {
		if err := awaitUnclaimed(ctx, n.port, n.timing.silence); err != nil {
			return answer, err
		}
		n.port.Foreign.Store(nil) // from coordinators that have been stopped since
		id.ProbationEnds = n.now().Add(probation)
	}

	ca, err := identity.NewAuthority(answer.ClusterID, n.now())
	if err != nil {
		return answer, err
	}
	caKey, err := ca.KeyPEM()
	if err != nil {
		return answer, err
	}
	key, keyPEM, err := identity.NewNodeKey()
	if err != nil {
		return answer, err
	}
	cert, err := ca.Issue(key.Public(), identity.Member{Cluster: id.ClusterID, Node: id.NodeID, Role: id.Role}, n.now())
	if err != nil {
		return answer, err
	}
	files := membershipFiles{ca: identity.EncodeCertificates(ca.Certificate()), caKey: caKey, pair: identity.JoinPair(cert, keyPEM)}
	if err := n.become(id, files, true); err != nil {
		return answer, err
	}

	// A client that times out must not leave the cluster half created, because its next attempt changes nothing.
	ctx, cancel := context.WithTimeout(n.ctx, joinLimit)
	defer cancel()
	for {
		// The version comes first: the leader would take a cluster with an ID and a low version for an old one.
		err := n.propose(ctx, fsm.SetClusterVersion{Version: n.cfg.hooks.first})
		if err == nil {
			err = n.propose(ctx, fsm.SetSetting{Key: fsm.SettingClusterID, Value: id.ClusterID})
		}
		if err == nil {
			_, err = n.Barrier(ctx)
		}
		if err == nil {
			if err := n.announce(ctx, n.engine.Load()); err != nil {
				return answer, err
			}
			_ = n.pki.PinKey(ctx) // in time for the first token; keepUp retries
			return answer, nil
		}
		if ctx.Err() != nil {
			return answer, fmt.Errorf("the cluster was created, but does not respond yet: %w", err)
		}
	}
}

type membershipFiles struct {
	ca, caKey, pair []byte
	roster          *identity.Roster
}

// become writes a membership to the data directory and takes it up. The identity is written last.
func (n *Node) become(id *identity.Identity, files membershipFiles, bootstrap bool) error {
	n.mu.Lock()
	defer n.mu.Unlock()
	if n.stopped {
		return outcome.Refuse("this node is stopping")
	}
	if e := n.engine.Load(); e != nil {
		return outcome.Refuse("node %s is already a member of cluster %s: to use it elsewhere, remove it there and empty its data directory", n.cfg.NodeID, e.identity.ClusterID)
	}
	dir := n.cfg.DataDir
	if err := os.MkdirAll(dir, 0o700); err != nil {
		return err
	}
	// An interrupted attempt or a discarded membership may have left these.
	for _, name := range []string{storage.RaftDir, gossip.KeyFile} {
		if err := os.RemoveAll(filepath.Join(dir, name)); err != nil {
			return err
		}
	}
	err := identity.WriteFile(filepath.Join(dir, identity.CAFile), files.ca, 0o644)
	if err == nil && files.caKey != nil {
		err = identity.WriteFile(filepath.Join(dir, identity.CAKeyFile), files.caKey, 0o600)
	}
	if err == nil {
		err = identity.WriteFile(filepath.Join(dir, identity.CertFile), files.pair, 0o600)
	}
	if err == nil {
		err = identity.WriteRoster(dir, files.roster)
	}
	switch {
	case err != nil:
	case bootstrap:
		err = n.bootstrap()
	case id.Role == identity.Coordinator:
		err = n.layLog()
	}
	if err == nil {
		err = id.Write(dir)
	}
	if err == nil {
		err = n.start(id, func() error { return nil }) // the leader has checked that the id is free
	}
	return err
}

// layLog makes an empty log: a coordinator that is a member and has none will not start.
func (n *Node) layLog() error {
	st, err := storage.Open(n.dir, true, nil)
	if err != nil {
		return err
	}
	return st.Close()
}

// bootstrap writes the first configuration to an empty log: this node votes alone.
func (n *Node) bootstrap() error {
	st, err := storage.Open(n.dir, true, nil)
	if err != nil {
		return err
	}
	_, trans := raft.NewInmemTransport(raft.ServerAddress(n.port.Advertise)) // only asked how it encodes addresses
	err = raft.BootstrapCluster(n.cfg.raftConfig(), st.Log, st.Stable, st.Snapshots, trans, raft.Configuration{
		Servers: []raft.Server{{Suffrage: raft.Voter, ID: raft.ServerID(n.cfg.NodeID), Address: raft.ServerAddress(n.port.Advertise)}},
	})
	if cerr := st.Close(); err == nil {
		err = cerr
	}
	if err != nil {
		return fmt.Errorf("initializing the Raft log: %w", err)
	}
	return nil
}

// Join makes this node a member of the cluster that made the token, and returns when its copy is
// complete. It may be repeated until it succeeds.
func (n *Node) Join(ctx context.Context, tokenLine string) error {
	t, err := jointoken.Parse(tokenLine)
	if err != nil {
		return outcome.Refuse("%v", err)
	}
	e := n.engine.Load()
	switch {
	case t.Role == jointoken.Backend:
		return outcome.Refuse("the token is for a Cyrus backend: run murderctl backend join on its host")
	case e != nil && e.identity.ClusterID == t.Cluster: // a repeated call
		if err := n.welcome(ctx, n.peerAddresses(e)); err != nil {
			return outcome.Refuse("%v (the data directory of node %s is %s)", err, n.cfg.NodeID, n.cfg.DataDir)
		}
		return n.waitSynced(ctx)
	case e != nil:
		return outcome.Refuse("node %s is already a member of cluster %s: to use it elsewhere, remove it there and empty its data directory", n.cfg.NodeID, e.identity.ClusterID)
	case t.Role != n.cfg.Role.Member():
		return outcome.Refuse("the token is for the role %s, and node %s has the role %s: create a token for that role", t.Role, n.cfg.NodeID, n.cfg.Role)
	}
	if err := n.checkGossipAddress(t.Addresses); err != nil {
		return err
	}
	key, keyPEM, err := identity.NewNodeKey()
	if err != nil {
		return err
	}
	pub, err := x509.MarshalPKIXPublicKey(key.Public())
	if err != nil {
		return err
	}
	if err := os.MkdirAll(n.cfg.DataDir, 0o700); err != nil {
		return err
	}
	nonce, err := joinNonce(n.cfg.DataDir)
	if err != nil {
		return err
	}
	req := membership.JoinRequest{
		Cluster: t.Cluster, Token: t.ID, Secret: t.Secret, Nonce: nonce,
		Node: n.cfg.NodeID, Role: t.Role, Address: n.port.Advertise, Services: n.cfg.Services, Addressing: n.cfg.Addressing,
		PublicKey: pub, MinCluster: minCluster, MaxCluster: maxCluster, Version: n.cfg.BinaryVersion,
		Free: storage.FreeSpace(n.cfg.DataDir),
	}
	answer, err := n.askToJoin(ctx, t, req)
	if err != nil {
		return err
	}
	id := &identity.Identity{ClusterID: t.Cluster, NodeID: n.cfg.NodeID, Role: t.Role, Peers: answer.Peers}
	files := membershipFiles{ca: answer.Authority, caKey: answer.AuthorityKey, pair: identity.JoinPair(answer.Certificate, keyPEM)}
	files.roster = answer.Roster
	if err := n.become(id, files, false); err != nil {
		return err
	}
	_ = os.Remove(filepath.Join(n.cfg.DataDir, nonceFile)) // a leftover is as well protected as the node's key
	return n.waitSynced(ctx)
}

// welcome asks members whether they take this node for one, too: it may have been removed and have kept its data. It
// returns their refusal. One whose copy is behind may not know this node yet, so one that does is enough.
func (n *Node) welcome(ctx context.Context, addrs []string) (refused error) {
	for _, addr := range addrs {
		asking, cancel := context.WithTimeout(ctx, askLimit)
		l, err := n.links.Get(asking, addr, addr)
		if err == nil {
			_, err = service.CallStatus.OnLink(asking, l, struct{}{})
		}
		cancel()
		switch {
		case err == nil:
			return nil
		case outcome.ClassOf(err) == outcome.ClassRefused:
			refused = err
		}
	}
	return refused
}

func (n *Node) waitSynced(ctx context.Context) error {
	for failures := 0; !n.synced.Load(); failures++ {
		if err := n.pause(ctx, failures); err != nil {
			return fmt.Errorf("this node has joined and keeps trying, but its map is not complete yet (%w): run murderctl doctor on a coordinator", err)
		}
	}
	return nil
}

// askToJoin tries the addresses of a token until one gives a definite answer, or most are of another cluster.
func (n *Node) askToJoin(ctx context.Context, t jointoken.Token, req membership.JoinRequest) (membership.JoinAnswer, error) {
	var last error
	for failures := 0; ; failures++ {
		strangers := 0
		for _, addr := range t.Addresses {
			answer, err := n.askOne(ctx, addr, t, req)
			var f *outcome.Failure
			if err == nil || errors.As(err, &f) && f.Class == outcome.ClassRefused {
				return answer, err
			}
			if errors.Is(err, identity.ErrStranger) {
				strangers++
			}
			if last == nil || ctx.Err() == nil {
				last = err // what was broken off at the end tells less than what came before
			}
		}
		if 2*strangers > len(t.Addresses) {
			return membership.JoinAnswer{}, outcome.Refuse("joining: %d of the %d coordinators in the token have another CA: the cluster's keys were rotated, or these addresses belong to another cluster; create a new token", strangers, len(t.Addresses))
		}
		if n.pause(ctx, max(failures, 6)) != nil {
			return membership.JoinAnswer{}, fmt.Errorf("joining: no coordinator of %s admitted this node: %w", strings.Join(t.Addresses, ", "), last)
		}
	}
}

func (n *Node) askOne(ctx context.Context, addr string, t jointoken.Token, req membership.JoinRequest) (answer membership.JoinAnswer, err error) {
	ctx, cancel := context.WithTimeout(ctx, joinLimit)
	defer cancel()
	conn, err := n.port.DialTLS(ctx, addr, identity.JoinConfig(t.Cluster, t.CAHash, t.Pins, n.now))
	if err != nil {
		return answer, err
	}
	return jointoken.Call[membership.JoinAnswer](ctx, conn, "join", req)
}

// serveJoin answers one request of a node that has no certificate yet.
func (n *Node) serveJoin(ctx context.Context, conn *tls.Conn) {
	ctx, cancel := context.WithTimeout(ctx, joinLimit)
	defer cancel()
	conn.SetDeadline(time.Now().Add(joinLimit))
	f, err := transport.ReadFrame(conn)
	d := transport.Decoder{Buf: f.Payload}
	name := string(d.Bytes())
	if err != nil || f.Kind != transport.FrameCall || len(f.Payload) > maxJoinSize || d.Err != nil {
		return
	}

	var req membership.JoinRequest
	var data []byte
	if name != callJoin.Name {
		data, err = n.host.ServeTokenHolder(ctx, name, d.Buf)
	} else if err = json.Unmarshal(d.Buf, &req); err == nil {
		var answer membership.JoinAnswer
		answer, err = n.takeInOrPass(ctx, req)
		data, _ = json.Marshal(answer)
	}
	if err != nil {
		n.log.Warn("join refused", "peer", conn.RemoteAddr().String(), "joining", req.Node, "err", err)
		conn.Write(transport.AppendFrame(nil, transport.FrameFailed, 0, func(dst []byte) []byte {
			return append(append(dst, outcome.ClassOf(err)), err.Error()...)
		}))
		return
	}
	conn.Write(transport.AppendFrame(nil, transport.FrameAnswer, 0, func(dst []byte) []byte { return append(dst, data...) }))
}

func (n *Node) takeInOrPass(ctx context.Context, req membership.JoinRequest) (answer membership.JoinAnswer, err error) {
	if err := refuseIfClaimed(n); err != nil {
		return answer, err
	}
	if err := protectJoin(ctx, n.State(), req); err != nil {
		return answer, err
	}
	if r := n.leading.Load(); r != nil {
		return r.TakeIn(ctx, req)
	}
	return callJoin.LeaderOnce(ctx, n.host, req)
}

// bootToken is how long a token lives that a node gets which bootstraps: it joins with it at once.
const bootToken = time.Minute

// newBootstrap makes what lets this node find or make its cluster by itself, and others find it.
func newBootstrap(n *Node) *bootstrap.Node {
	return &bootstrap.Node{
		Config: n.cfg.Bootstrap, ID: n.cfg.NodeID, Role: n.cfg.Role, Port: n.port, Log: n.log,
		Member: func() bool { return n.engine.Load() != nil },
		Init: func(ctx context.Context) error {
			ctx, cancel := context.WithTimeout(ctx, joinLimit)
			defer cancel()
			_, err := n.Init(ctx, admin.InitRequest{})
			return err
		},
		Join: func(ctx context.Context, token string) error {
			ctx, cancel := context.WithTimeout(ctx, 2*joinLimit)
			defer cancel()
			return n.Join(ctx, token)
		},
		Evicted: func(ctx context.Context, cluster, node string) bool { return confirmEviction(ctx, n, cluster, node) },
		Token: func(ctx context.Context, role identity.Role) (string, error) {
			if err := refuseIfClaimed(n); err != nil { // the node then takes the first cluster's token
				return "", err
			}
			t, err := n.CreateToken(ctx, admin.TokenRequest{Role: string(role), Lifetime: bootToken})
			return t.Token, err
		},
	}
}
