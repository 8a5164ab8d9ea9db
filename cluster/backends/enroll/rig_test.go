package enroll

import (
	"context"
	"crypto/rand"
	"encoding/json"
	"log/slog"
	"os"
	"path/filepath"
	"testing"
	"time"

	"murder/cluster/backends"
	"murder/cluster/consensus/commit"
	"murder/cluster/consensus/lead"
	"murder/cluster/members/jointoken"
	"murder/cluster/peer/identity"
	"murder/cluster/service"
	"murder/fsm"
	"murder/internal/backend"
	"murder/internal/cyrusconf"
	"murder/internal/mbox"
)

const proxyPassword, adminPassword = "proxy-hunter2", "admin-hunter2"

// rig is a leader that is also the only frontend, on a state machine without a network.
type rig struct {
	Service
	t     testing.TB
	now   time.Time
	proxy string            // the frontends' login in the coordinator's file
	hook  func(fsm.Command) // runs before each command
}

func newRig(t testing.TB, frontendLogin string) *rig {
	r := &rig{t: t, now: time.Now(), proxy: "murder", hook: func(fsm.Command) {}}
	m, keys := fsm.New(), r.newKeys()
	h := &service.Host{ID: "c1", Role: identity.Coordinator, Log: slog.New(slog.DiscardHandler), Now: time.Now,
		State:     m.View,
		CommonNow: func(context.Context) time.Time { return r.now },
		Keys:      func() *identity.Keys { return keys },
		Member:    func() bool { return true },
		Changed:   func() <-chan struct{} { return nil },
		Leading:   func() (*lead.Term, error) { return nil, nil },
		Barrier:   func(context.Context) (uint64, error) { return m.Index(), nil },
		Propose: func(_ context.Context, c fsm.Command) error {
			r.hook(c)
			applied, err := m.Apply(m.Index()+1, fsm.AppendBatch(nil, 0, []fsm.Envelope{{Command: c}}))
			if err != nil {
				return err
			}
			return commit.Refused(applied.Results[0])
		}}
	for _, c := range []fsm.Command{
		fsm.RegisterNode{Node: fsm.Node{ID: "c1", Role: fsm.RoleCoordinator, Address: "c1:1", MaxCluster: fsm.MaxVersion}},
		fsm.SetClusterVersion{Version: fsm.MaxVersion},
		fsm.MailboxWrite{Write: mbox.Write{Kind: mbox.Activate, Name: "user.jane", Location: "old!p"}},
	} {
		r.must(h.Propose(t.Context(), c))
	}

	registry := backends.New(h, nil, func(*fsm.View) bool { return false })
	registry.SetAdmin(backends.AdminSettings{Authname: "mover"})
	registry.Open(backends.Settings{Default: backend.Settings{Authname: frontendLogin}}, backend.Config{})
	r.Register(h, Config{Backends: registry, Pairs: noPairs{},
		Agent: func() map[string]string { return map[string]string{} },
		Logins: func(mbox.Server) (proxy, admin cyrusconf.Login, err error) {
			proxy = cyrusconf.Login{Name: r.proxy, Password: proxyPassword}
			return proxy, cyrusconf.Login{Name: "mover", Password: adminPassword}, nil
		}})
	return r
}

// noPairs is a site without replicas.
type noPairs struct{ Pairs }

func (noPairs) Rejoining(*fsm.View, mbox.Server) bool { return false }

func (r *rig) must(err error) {
	r.t.Helper()
	if err != nil {
		r.t.Fatal(err)
	}
}

func (r *rig) newKeys() *identity.Keys {
	self, dir := identity.Member{Cluster: "test", Node: "c1", Role: identity.Coordinator}, r.t.TempDir()
	ca, err := identity.NewAuthority(self.Cluster, r.now)
	r.must(err)
	key, keyPEM, err := identity.NewNodeKey()
	r.must(err)
	cert, err := ca.Issue(key.Public(), self, r.now)
	r.must(err)

	r.must(os.WriteFile(filepath.Join(dir, identity.CAFile), identity.EncodeCertificates(ca.Certificate()), 0o600))
	r.must(os.WriteFile(filepath.Join(dir, identity.CertFile), identity.JoinPair(cert, keyPEM), 0o600))
	keys, err := identity.ReadKeys(dir, self, time.Now)
	r.must(err)
	return keys
}

// token returns the request with which a new host would register as a server.
func (r *rig) token(server mbox.Server) request {
	created, err := r.createToken(r.t.Context(), TokenRequest{Grant: Grant{Server: server}})
	r.must(err)
	return r.requestWith(created.Token)
}

func (r *rig) requestWith(line string) request {
	token, err := jointoken.Parse(line)
	r.must(err)
	return request{Proof: jointoken.Proof{ID: token.ID, Secret: token.Secret, Nonce: rand.Text()},
		Registration: Registration{Password: rand.Text(), NewAgent: true}}
}

func (r *rig) encode(req request) []byte {
	body, err := json.Marshal(req)
	r.must(err)
	return body
}

func (r *rig) register(req request) (secrets Secrets, err error) {
	response, err := r.host.ServeTokenHolder(r.t.Context(), callRegister.Name, r.encode(req))
	if err == nil {
		err = json.Unmarshal(response, &secrets)
	}
	return secrets, err
}

func (r *rig) mustRegister(req request) Secrets {
	r.t.Helper()
	secrets, err := r.register(req)
	r.must(err)
	return secrets
}
