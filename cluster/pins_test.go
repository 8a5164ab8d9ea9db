package cluster

import (
	"crypto/tls"
	"crypto/x509"
	"errors"
	"io"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"murder/cluster/admin"
	"murder/cluster/backends"
	"murder/cluster/members/jointoken"
	"murder/cluster/members/membership"
	"murder/cluster/members/removal"
	"murder/cluster/peer/identity"
	"murder/cluster/peer/transport"
	"murder/cluster/service"
	"murder/fsm"
)

func keyOf(n *Node) string {
	return identity.KeyHash(n.port.Keys.Load().Certificate().RawSubjectPublicKeyInfo)
}

// awaitPins waits until every running node's map pins just the present key of each.
func (r *rig) awaitPins() {
	r.t.Helper()
	for _, at := range r.nodes {
		for id, n := range r.nodes {
			r.eventually("the key of "+id+" is pinned", func() bool {
				rec, _ := at.State().Node(id)
				return slices.Equal(membership.PinOf(rec).Keys, []string{keyOf(n)})
			})
		}
	}
}

// certify returns a new key with a valid certificate, which is what the CA's key alone provides.
func certify(t *testing.T, ca *identity.Authority, m identity.Member) *identity.Keys {
	t.Helper()
	key, keyPEM, err := identity.NewNodeKey()
	if err != nil {
		t.Fatal(err)
	}
	cert, err := ca.Issue(key.Public(), m, time.Now())
	dir := t.TempDir()
	err = errors.Join(err,
		os.WriteFile(filepath.Join(dir, identity.CAFile), identity.EncodeCertificates(ca.Certificate()), 0o600),
		os.WriteFile(filepath.Join(dir, identity.CertFile), identity.JoinPair(cert, keyPEM), 0o600))
	if err != nil {
		t.Fatal(err)
	}
	keys, err := identity.ReadKeys(dir, m, time.Now)
	if err != nil {
		t.Fatal(err)
	}
	return keys
}

func connectAs(t *testing.T, keys *identity.Keys, to *Node, protocol string) *tls.Conn {
	t.Helper()
	conn, err := tls.Dial("tcp", to.Address(), keys.ClientConfig(protocol, ""))
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { conn.Close() })
	conn.SetDeadline(time.Now().Add(longEnough))
	return conn
}

func wantClosed(t *testing.T, conn *tls.Conn) {
	t.Helper()
	if _, err := io.Copy(io.Discard, conn); errors.Is(err, os.ErrDeadlineExceeded) {
		t.Errorf("a connection for %s stays open", conn.ConnectionState().NegotiatedProtocol)
	}
}

func wantKeyRefused(t *testing.T, keys *identity.Keys, at *Node, reason string) {
	t.Helper()
	for _, protocol := range []string{identity.ProtocolRPC, identity.ProtocolTunnel} {
		f, err := transport.ReadFrame(connectAs(t, keys, at, protocol))
		if err != nil || !strings.Contains(string(f.Payload), reason) {
			t.Errorf("%s at %s: %q, %v", protocol, at.cfg.NodeID, f.Payload, err)
		}
	}
	wantClosed(t, connectAs(t, keys, at, identity.ProtocolRaft))
}

// listenAs returns the address of a server that only completes handshakes.
func (r *rig) listenAs(keys *identity.Keys) string {
	config := func(h *tls.ClientHelloInfo) (*tls.Config, error) { return keys.ServerConfig(h, 0), nil }
	ln, err := tls.Listen("tcp", r.listen, &tls.Config{GetConfigForClient: config})
	if err != nil {
		r.t.Fatal(err)
	}
	r.t.Cleanup(func() { ln.Close() })
	go func() {
		for conn, err := ln.Accept(); err == nil; conn, err = ln.Accept() {
			conn.(*tls.Conn).Handshake()
			conn.Close()
		}
	}()
	return ln.Addr().String()
}

// stopAndDropMap leaves a learner as after a crash before its first snapshot.
func (r *rig) stopAndDropMap(id string) {
	r.t.Helper()
	n := r.nodes[id]
	r.kill(id)
	if err := n.dir.DropSnapshots(); err != nil {
		r.t.Fatal(err)
	}
}

func TestCAKeyAloneOpensNothing(t *testing.T) {
	t.Parallel()
	r := startRig(t, 1, 1)
	c1, f1 := r.nodes["c1"], r.nodes["f1"]
	name := c1.port.Keys.Load().Self
	unpinned := certify(t, c1.pki.CA(), name)
	name.Node = "c9"
	for _, n := range r.nodes {
		wantKeyRefused(t, unpinned, n, "pinned key")
		wantKeyRefused(t, certify(t, c1.pki.CA(), name), n, "not registered")
	}

	addr := r.listenAs(unpinned)
	token, err := jointoken.Parse(r.token(identity.Frontend))
	if err != nil {
		t.Fatal(err)
	}
	_, linking := f1.links.Get(testContext(t), addr, addr)
	_, joining := f1.askOne(testContext(t), addr, token, membership.JoinRequest{})
	for what, err := range map[string]error{"link": linking, "join": joining} {
		if err == nil || !strings.Contains(err.Error(), "pinned key") {
			t.Errorf("a %s to a server without the pinned key: %v", what, err)
		}
	}
}

func TestRemovalRevokesDataDirectory(t *testing.T) {
	t.Parallel()
	r := startRig(t, 3, 1)
	r.awaitPins()
	id := r.followers(r.waitLeader().cfg.NodeID)[0].cfg.NodeID
	keys := r.nodes[id].port.Keys.Load()
	r.kill(id)
	var established []*tls.Conn
	for _, n := range r.nodes {
		established = append(established, connectAs(t, keys, n, identity.ProtocolRaft))
	}

	r.mustRemove(id)
	for _, conn := range established {
		wantClosed(t, conn)
	}
	for _, n := range r.nodes {
		wantKeyRefused(t, keys, n, "has been removed")
	}
	write(t, r.nodes["f1"], activate("user.after"))

	// Each node starts alone, so it has neither a map nor a leader.
	remaining := []string{"f1"}
	r.stopAndDropMap("f1")
	for id := range r.nodes {
		remaining = append(remaining, id)
		r.kill(id)
	}
	for _, id := range remaining {
		n := r.open(r.cfgs[id])
		wantKeyRefused(t, keys, n, "has been removed")
		if n.Synced() {
			t.Errorf("%s has a map", id)
		}
		r.kill(id)
	}
}

// The last coordinator has never met the only one that the frontends know.
func TestOfflineWhileCoordinatorsAreReplaced(t *testing.T) {
	t.Parallel()
	r := newRig(t)
	r.configure = func(c *Config) { c.Voters = 1 }
	r.grow(1, 2)
	if err := r.nodes["f1"].Shutdown(testContext(t)); err != nil {
		t.Fatal(err)
	}
	r.kill("f1")
	r.stopAndDropMap("f2")
	first := r.nodes["c1"].port.Keys.Load()
	token, err := jointoken.Parse(r.token(identity.Frontend))
	if err != nil {
		t.Fatal(err)
	}

	for _, step := range []struct{ old, next string }{{"c1", "c2"}, {"c2", "c3"}} {
		created, err := r.nodes[step.old].CreateToken(testContext(t), admin.TokenRequest{Role: "coordinator"})
		if err != nil {
			t.Fatal(err)
		}
		r.mustJoin(r.config(step.next, identity.Coordinator), created.Token)
		r.eventually(step.next+" votes", func() bool {
			return r.waitTerm().Change(testContext(t), membership.Request{Do: "promote", Node: step.next, Force: true}) == nil
		})
		r.eventually(step.old+" is removed", func() bool {
			if l := r.waitLeader(); l.cfg.NodeID == step.old {
				r.tryTransfer(l, step.next)
				return false
			}
			return r.waitTerm().Change(testContext(t), membership.Request{Do: "remove", Node: step.old}) == nil
		})
		r.kill(step.old)
	}

	for _, id := range []string{"f1", "f2"} {
		n := r.open(r.cfgs[id])
		write(t, n, activate("user."+id))
		wantKeyRefused(t, first, n, "has been removed")
	}
	token.Addresses = []string{r.nodes["c3"].Address()} // as if c3 had taken c1's address
	r.mustJoin(r.config("f3", identity.Frontend), token.String())
}

// The frontend is off while the coordinator changes its key, and has crashed between pinning a key and storing it.
func TestRotationReplacesPinnedKeys(t *testing.T) {
	t.Parallel()
	r := startRig(t, 1, 1)
	c1, f1 := r.nodes["c1"], r.nodes["f1"]
	oldC1, oldF1 := keyOf(c1), f1.port.Keys.Load()
	r.rotate("c1", true, "trust")
	r.eventually("both trust the new CA", func() bool { return len(c1.Status(testContext(t)).Keys.Waits) == 0 })
	r.stopAndDropMap("f1")

	rec, _ := c1.State().Node("f1")
	use := strings.Replace(c1.State().Setting(settingKeys), `"trust"`, `"use"`, 1)
	err := errors.Join(c1.propose(testContext(t), fsm.SetSetting{Key: settingKeys, Value: use}),
		c1.propose(testContext(t), fsm.RegisterNode{Node: membership.WithKeys(rec, keyOf(f1), "lost")}))
	if err != nil {
		t.Fatal(err)
	}
	r.eventually("c1 has a new key", func() bool { return keyOf(c1) != oldC1 })
	r.kill("c1")
	c1, f1 = r.open(r.cfgs["c1"]), r.open(r.cfgs["f1"])
	r.rotate("c1", false, "")
	r.awaitPins()
	write(t, f1, activate("user.after"))

	cert, err := c1.pki.CA().Issue(oldF1.Certificate().PublicKey, oldF1.Self, time.Now())
	if err != nil {
		t.Fatal(err)
	}
	r.kill("f1")
	if err := oldF1.Renew(cert); err != nil {
		t.Fatal(err)
	}
	wantKeyRefused(t, oldF1, c1, "pinned key") // even with a certificate from the new CA
}

func TestUpgradePinsKeys(t *testing.T) {
	t.Parallel()
	r := newRig(t)
	r.configure = func(c *Config) { c.AutoFinalize, c.hooks.first = "never", fsm.Version6 }
	r.grow(1, 1)
	c1, f1 := r.nodes["c1"], r.nodes["f1"].port.Keys.Load()
	r.kill("f1")
	for rec := range c1.State().Nodes {
		if len(membership.PinOf(rec).Keys) > 0 || f1.Roster() != nil {
			t.Errorf("%s is pinned while it can still be downgraded", rec.ID)
		}
	}
	reported := func() bool {
		return slices.ContainsFunc(c1.Findings(testContext(t)), func(f admin.Finding) bool {
			return f.Subject == "f1" && strings.Contains(f.Detail, "not pinned")
		})
	}

	if _, err := r.waitTerm().Finalize(testContext(t)); err != nil {
		t.Fatal(err)
	}
	r.awaitPins()
	r.eventually("doctor names f1", reported)

	write(t, r.open(r.cfgs["f1"]), activate("user.after"))
	r.awaitPins()
	wantKeyRefused(t, certify(t, c1.pki.CA(), f1.Self), c1, "pinned key")
	if reported() {
		t.Error("doctor still names f1")
	}
}

func TestPinRequestsAreChecked(t *testing.T) {
	t.Parallel()
	r := startRig(t, 1, 1)
	c1, f1 := r.nodes["c1"], r.nodes["f1"]
	r.eventually("f1 is active", func() bool { return r.stateOf("f1") == fsm.NodeActive })
	rec, _ := c1.State().Node("f1")
	next, err := x509.MarshalPKIXPublicKey(c1.pki.CA().Certificate().PublicKey)
	if err != nil {
		t.Fatal(err)
	}

	for reason, req := range map[string]struct {
		Key   string
		Next  []byte
		Index uint64
	}{
		"another key": {"", nil, rec.Index},
		"has changed": {keyOf(f1), next, rec.Index - 1},
		"public key":  {keyOf(f1), []byte("none"), rec.Index},
	} {
		wantRefusal(t, reason, callLeader(testContext(t), f1, "pin-key", req), reason)
	}
	if now, _ := c1.State().Node("f1"); now.Index != rec.Index {
		t.Errorf("the record has changed: %+v", now)
	}
}

// Such a node no longer receives locks.
func TestNodeWithoutItsPinStopsServing(t *testing.T) {
	t.Parallel()
	r := startRig(t, 1, 0)
	c1, cfg := r.nodes["c1"], r.config("f1", identity.Frontend)
	var watcher removal.Service
	cfg.Register = func(h *service.Host, _ *backends.Registry) { watcher.Register(h, cfg.DataDir) }
	r.mustJoin(cfg, r.token(identity.Frontend))

	r.eventually("another key is pinned", func() bool {
		rec, _ := c1.State().Node("f1")
		return c1.propose(testContext(t), fsm.RegisterNode{Node: membership.WithKeys(rec, "another")}) == nil
	})
	r.eventually("f1 refuses logins", func() bool { return watcher.Err() != nil })
}

// This is what a frontend has after all coordinators were restored from older disk images.
func TestRosterAheadOfTheCluster(t *testing.T) {
	t.Parallel()
	r := startRig(t, 1, 1)
	r.stopAndDropMap("f1")
	ahead := membership.RosterOf(r.nodes["c1"].State())
	ahead.At.Index += 1_000_000
	if err := identity.WriteRoster(r.cfgs["f1"].DataDir, ahead); err != nil {
		t.Fatal(err)
	}

	keys := r.open(r.cfgs["f1"]).port.Keys.Load()
	r.eventually("f1 follows the cluster's pins", func() bool { return ahead.Newer(keys.Roster()) })
}
