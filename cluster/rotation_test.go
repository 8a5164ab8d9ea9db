package cluster

import (
	"bytes"
	"crypto/x509"
	"encoding/json"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"murder/cluster/admin"
	"murder/cluster/peer/gossip"
	"murder/cluster/peer/identity"
	"murder/fsm"
)

// settingKeys holds the step of a rotation, in a format that all releases share.
const settingKeys = "cluster-keys"

// rotate asks for steps at a node until the keys are at one, "" for the end.
func (r *rig) rotate(at string, begin bool, until string) admin.Keys {
	r.t.Helper()
	var k admin.Keys
	r.eventually("keys at the step "+until, func() bool {
		var err error
		k, err = r.nodes[at].RotateKeys(testContext(r.t), admin.RotateRequest{Begin: begin})
		if err != nil {
			r.t.Log(err)
			return false
		}
		begin = false
		return k.Step == until
	})
	return k
}

// All nodes get the new authority and the new gossip key, and forget the old ones. Who still has an old certificate is
// nobody any more; who joins gets a new one.
func TestRotateKeys(t *testing.T) {
	t.Parallel()
	r := newRig(t)
	r.configure = func(cfg *Config) { cfg.GossipListen = r.listen }
	r.grow(3, 1)
	r.eventually("gossip has a key everywhere", func() bool {
		for _, n := range r.nodes {
			if n.gossip.Load() == nil {
				return false
			}
		}
		return true
	})
	oldKeys, err := gossip.ReadKeys(r.cfgs["f1"].DataDir)
	if err != nil {
		t.Fatal(err)
	}
	f1 := r.nodes["f1"].engine.Load().keys
	old, chain := f1.Issuer(), f1.Certificate()
	if _, err := r.nodes["f1"].RotateKeys(testContext(t), admin.RotateRequest{Begin: true}); !isRefusal(err) {
		t.Errorf("a frontend replaces keys: %v", err)
	}

	r.rotate("c1", true, "")
	var gossips [][]byte
	for id, n := range r.nodes {
		keys := n.engine.Load().keys
		if trusted := keys.Trusted(); len(trusted) != 1 || trusted[0].Equal(old) || !keys.Issuer().Equal(trusted[0]) {
			t.Errorf("%s trusts %d authorities, and has a certificate of %v", id, len(trusted), keys.Issuer().SerialNumber)
		}
		list, err := gossip.ReadKeys(r.cfgs[id].DataDir)
		if err != nil || len(list) != 1 || bytes.Equal(list[0], oldKeys[0]) {
			t.Errorf("gossip keys of %s: %d, %v", id, len(list), err)
		}
		gossips = append(gossips, list...)
		for _, name := range []string{identity.CAKeyFile, identity.CertFile, gossip.KeyFile} {
			if info, err := os.Stat(filepath.Join(r.cfgs[id].DataDir, name)); err == nil && info.Mode().Perm() != 0o600 {
				t.Errorf("%s of %s: mode %v", name, id, info.Mode())
			}
		}
	}
	for _, key := range gossips {
		if !bytes.Equal(key, gossips[0]) {
			t.Error("nodes gossip with different keys")
		}
	}
	if _, err := r.nodes["c1"].engine.Load().keys.Verify([]*x509.Certificate{chain}); err == nil || !strings.Contains(err.Error(), "join again") {
		t.Errorf("a certificate of before: %v", err)
	}
	r.kill("f1")
	r.eventually("f1 is missed", func() bool {
		k := r.nodes["c1"].Status(testContext(t)).Keys
		if k.Step != "" {
			t.Fatalf("a node that goes begins the rotation anew: %+v", k)
		}
		return len(k.Waits) == 1
	})
	for id := range r.nodes { // all of it is on disk
		r.kill(id)
	}
	for _, cfg := range r.cfgs {
		r.open(cfg)
	}
	write(t, r.nodes["f1"], activate("user.after"))
	if list := r.nodes["c2"].Tokens(); len(list) != 0 {
		t.Errorf("tokens of before are still on the list: %+v", list)
	}
	tok, err := r.nodes["c2"].CreateToken(testContext(t), admin.TokenRequest{Role: "frontend"})
	if err != nil {
		t.Fatal(err)
	}
	if err := r.open(r.config("f2", identity.Frontend)).Join(testContext(t), tok.Token); err != nil {
		t.Error(err)
	}
	r.equalDigests()
}

// The node that drew the new authority was lost before anybody asked it for the key: another one is drawn.
func TestRotationWithoutKey(t *testing.T) {
	t.Parallel()
	r := startRig(t, 3, 1)
	lost, err := identity.NewAuthority("lost", r.nodes["c1"].now())
	if err != nil {
		t.Fatal(err)
	}
	old := r.nodes["c1"].engine.Load().keys.Issuer()
	step, err := json.Marshal(map[string]string{"step": "trust", "authority": string(identity.EncodeCertificates(lost.Certificate()))})
	if err != nil {
		t.Fatal(err)
	}
	err = r.nodes["c1"].propose(testContext(t), fsm.SetSetting{Key: settingKeys, Value: string(step)})
	if err != nil {
		t.Fatal(err)
	}
	r.rotate("c2", false, "")
	for id, n := range r.nodes {
		if trusted := n.engine.Load().keys.Trusted(); len(trusted) != 1 || trusted[0].Equal(old) || trusted[0].Equal(lost.Certificate()) {
			t.Errorf("%s trusts %d authorities", id, len(trusted))
		}
	}
	write(t, r.nodes["f1"], activate("user.after"))
}

// A node that is away, or too old to take part, is named before anything changes.
func TestRotationNeedsEverybody(t *testing.T) {
	t.Parallel()
	r := startRig(t, 1, 1)
	c1 := r.nodes["c1"]
	nodes := c1.Status(testContext(t)).Nodes
	nodes[1].Keys, nodes[1].Version = nil, "0.9" // what nodes of the first release say
	if k := c1.pki.Status(nodes); len(k.Waits) != 1 || k.Waits[0].Node != "f1" || !strings.Contains(k.Waits[0].Why, "0.9, which cannot rotate keys") {
		t.Errorf("%+v", k)
	}
	r.kill("f1")
	r.eventually("f1 is missed", func() bool {
		_, err := c1.RotateKeys(testContext(t), admin.RotateRequest{Begin: true})
		return isRefusal(err) && strings.Contains(err.Error(), "f1 does not respond")
	})
	if c1.State().Setting(settingKeys) != "" {
		t.Error("something was changed")
	}
}

// The authority ended while everything was switched off. The cluster comes up all the same, takes in a node, and gets a new
// authority; nothing is lost. The frontend was killed and remembers nobody.
func TestExpiredAuthority(t *testing.T) {
	t.Parallel()
	r := startRig(t, 3, 1)
	write(t, r.nodes["f1"], activate("user.before"))
	all := []string{"c1", "c2", "c3", "f1"}
	for _, id := range all {
		r.kill(id)
		r.jump(id, 11*365*24*time.Hour)
	}
	for _, id := range all {
		r.open(r.cfgs[id])
	}
	write(t, r.nodes["f1"], activate("user.after"))
	mustHave(t, r.nodes["f1"], "user.before")
	r.jump("f2", 11*365*24*time.Hour)
	tok, err := r.nodes["c1"].CreateToken(testContext(t), admin.TokenRequest{Role: "frontend"})
	if err != nil {
		t.Fatal(err)
	}
	if err := r.open(r.config("f2", identity.Frontend)).Join(testContext(t), tok.Token); err != nil {
		t.Error(err)
	}
	if found := r.nodes["c1"].Findings(testContext(t)); !slices.ContainsFunc(found, func(f admin.Finding) bool { return strings.Contains(f.Detail, "CA expired") }) {
		t.Errorf("nobody says so: %+v", found)
	}
	if k := r.rotate("c1", true, ""); k.Expires.Before(r.nodes["c1"].now()) {
		t.Errorf("%+v", k)
	}
	r.equalDigests()
}

// The disks of a coordinator and of a frontend were restored from copies that were made before the cluster got new keys. Each says that
// it must join again, and that alone: by what it sees of the others, an operator would make it the only voter. The others say so too.
func TestDiskOfBeforeRotation(t *testing.T) {
	t.Parallel()
	r := startRig(t, 3, 1)
	tok, err := r.nodes["c1"].CreateToken(testContext(t), admin.TokenRequest{Role: "frontend"})
	if err != nil {
		t.Fatal(err)
	}
	copies := map[string]string{"c3": t.TempDir(), "f1": t.TempDir()}
	for id, dir := range copies {
		r.kill(id)
		if err := os.CopyFS(dir, os.DirFS(r.cfgs[id].DataDir)); err != nil {
			t.Fatal(err)
		}
		r.open(r.cfgs[id])
	}
	r.rotate("c1", true, "")
	for id, dir := range copies {
		r.kill(id)
		cfg := r.cfgs[id]
		cfg.DataDir = dir
		r.open(cfg)
	}
	for id := range copies {
		r.eventually(id+" knows that it was left behind", func() bool {
			f := r.nodes[id].Findings(testContext(t))
			return len(f) == 1 && f[0].Subject == id && strings.Contains(f[0].Detail, "keys") && strings.Contains(f[0].Next, "join again")
		})
	}
	for _, f := range r.nodes["c1"].Findings(testContext(t)) {
		if copies[f.Subject] != "" && !strings.Contains(f.Next, "join it again") {
			t.Errorf("c1 says of %s: %+v", f.Subject, f)
		}
	}
	// A token of before is worth nothing, and whoever uses it hears so at once.
	if err := r.open(r.config("f2", identity.Frontend)).Join(testContext(t), tok.Token); !isRefusal(err) || !strings.Contains(err.Error(), "create a new token") {
		t.Errorf("joining with a token of before: %v", err)
	}
}
