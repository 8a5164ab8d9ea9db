package enroll

import (
	"crypto/sha256"
	"strings"
	"testing"
	"time"

	"murder/cluster/peer/identity"
	"murder/fsm"
	"murder/internal/mbox"
)

func wantRefusal(t *testing.T, err error, text string) {
	t.Helper()
	if err == nil || !strings.Contains(err.Error(), text) {
		t.Errorf("got %v, want a refusal with %q", err, text)
	}
}

func TestTokenRegistersOneServerFromOneHost(t *testing.T) {
	r := newRig(t, "murder")
	req := r.token("be1")

	short, unreadable, renamed, other := req, req, req, req
	short.Proof.Nonce, short.Registration.Password = "first", "short"
	unreadable.Proof.Nonce, unreadable.Registration.Certificate = "second", []byte("x")
	renamed.Proof.Secret = strings.Replace(req.Proof.Secret, "be1", "be2", 1)
	for why, bad := range map[string]request{"fewer than": short, "cannot be read": unreadable, "unknown": renamed} {
		_, err := r.register(bad)
		wantRefusal(t, err, why)
	}

	secrets := r.mustRegister(req)
	b, _ := r.host.State().Backend("be1")
	if secrets.Proxy.Password != proxyPassword || secrets.Admin.Password != adminPassword || b.Login.Verifier == "" {
		t.Errorf("got %+v and the record %+v", secrets, b)
	}

	other.Proof.Nonce = "third"
	_, err := r.register(other)
	wantRefusal(t, err, "has been used")
	_, err = r.register(r.requestWith(secrets.AgentToken))
	wantRefusal(t, err, "not for a backend")

	r.now = r.now.Add(time.Hour)
	_, err = r.register(req)
	wantRefusal(t, err, "expired")
}

func TestRepeatsLeaveOneAgentToken(t *testing.T) {
	r := newRig(t, "murder")
	req := r.token("be1")
	for range 3 {
		agent := r.requestWith(r.mustRegister(req).AgentToken).Proof
		stored, _ := r.host.State().Token(agent.ID)
		if list := r.tokens.Tokens(); len(list) != 2 || stored.SecretHash != sha256.Sum256([]byte(agent.Secret)) {
			t.Fatalf("want the backend's token and the latest for its agent, got %+v", list)
		}
	}
}

func TestRevocationIncludesTheAgentToken(t *testing.T) {
	for name, steps := range map[string]func(t *testing.T, r *rig, req request, revoke func()){
		"before the registration": func(_ *testing.T, _ *rig, _ request, revoke func()) { revoke() },
		"after it": func(_ *testing.T, r *rig, req request, revoke func()) {
			r.mustRegister(req)
			revoke()
		},
		"during it": func(t *testing.T, r *rig, req request, revoke func()) {
			r.hook = func(c fsm.Command) {
				if _, creates := c.(fsm.PutToken); creates {
					revoke()
				}
			}
			_, err := r.register(req)
			wantRefusal(t, err, "just been revoked")
		},
		"when the parent is gone": func(t *testing.T, r *rig, req request, revoke func()) {
			r.mustRegister(req)
			r.must(r.host.Propose(t.Context(), fsm.RevokeToken{ID: req.Proof.ID}))
			revoke()
		},
	} {
		t.Run(name, func(t *testing.T) {
			r := newRig(t, "murder")
			req := r.token("be1")
			steps(t, r, req, func() { r.must(r.tokens.RevokeToken(t.Context(), req.Proof.ID)) })

			if left := r.tokens.Tokens(); len(left) > 0 {
				t.Errorf("still valid: %+v", left)
			}
			wantRefusal(t, r.tokens.RevokeToken(t.Context(), req.Proof.ID), req.Proof.ID)
		})
	}
}

func TestFrontendChoosesNoAccount(t *testing.T) {
	r := newRig(t, "jane")
	r.proxy = "jane"
	req := r.token("be1")
	r.mustRegister(req)

	const why = `lacks the frontends' login "jane"`
	for _, r.proxy = range []string{"murder", ""} {
		_, err := r.siteOfMember(t.Context(), identity.Member{}, "be1")
		wantRefusal(t, err, why)
		_, err = r.createToken(t.Context(), TokenRequest{Grant: Grant{Server: "be2"}})
		wantRefusal(t, err, why)
		for _, call := range []string{callPreview.Name, callRegister.Name} {
			_, err = r.host.ServeTokenHolder(t.Context(), call, r.encode(req))
			wantRefusal(t, err, why)
		}
	}
}

func TestLearnersGetNoPassword(t *testing.T) {
	r := newRig(t, "murder")
	req := r.token("be1")
	r.mustRegister(req)
	r.proxy = "" // as on a site that has only used backend add

	for _, role := range []identity.Role{identity.Frontend, identity.Agent} {
		peer := identity.Member{Node: "n1", Role: role}
		for _, call := range []string{callRegister.Name, callRedeem.Name} {
			_, err := r.host.Serve(t.Context(), peer, call, r.encode(req))
			wantRefusal(t, err, "only coordinators")
		}
		site, err := r.host.Serve(t.Context(), peer, callSite.Name, []byte(`"be1"`))
		if err != nil || strings.Contains(string(site), "hunter2") {
			t.Errorf("the %s got %s, %v", role, site, err)
		}
	}
}

func TestComparisonFindsUsersOfOtherBackends(t *testing.T) {
	v, names := newRig(t, "murder").host.State(), []mbox.Name{"user.jane", "user.jane.New", "user.joe"}
	if c := compare(v, "be1", names); c.Known != 0 || c.Conflicts != 2 || len(c.Examples) != 1 {
		t.Errorf("on a new server: %+v", c)
	}
	if c := compare(v, "old", names); c.Known != 1 || c.Conflicts != 0 {
		t.Errorf("on the user's server: %+v", c)
	}
}

// Every node and every backup has what is proposed.
func TestNoSecretIsReplicated(t *testing.T) {
	r := newRig(t, "murder")
	var log string
	r.hook = func(c fsm.Command) { log += string(fsm.AppendBatch(nil, 0, []fsm.Envelope{{Command: c}})) }
	req := r.token("be1")
	agent := r.requestWith(r.mustRegister(req).AgentToken).Proof

	if !strings.Contains(log, agent.ID) {
		t.Fatal("the log cannot be searched for text")
	}
	for _, secret := range []string{
		proxyPassword, adminPassword, req.Registration.Password, req.Proof.Secret, req.Proof.Nonce, agent.Secret,
	} {
		if strings.Contains(log, secret) {
			t.Errorf("the log has %q", secret)
		}
	}
}
