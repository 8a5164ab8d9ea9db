package enroll

import (
	"crypto/sha256"
	"encoding/json"
	"errors"
	"slices"
	"strings"
	"testing"

	"murder/cluster/members/jointoken"
	"murder/cluster/service"
	"murder/fsm"
	"murder/internal/mbox"
	"murder/test/kit/seed"
)

var allCalls = []string{callPreview.Name, callCompare.Name, callRegister.Name, callRedeem.Name, callSite.Name, "backend-describe"}

// fixedRequest has a used token that is the same in every run, so that a failing input can be repeated.
func (r *rig) fixedRequest() request {
	req := request{Proof: jointoken.Proof{ID: "backend-ID", Secret: `SECRET {"server":"be1"}`, Nonce: "NONCE"},
		Mailboxes:    []mbox.Name{"user.jane.Sent", "example.org!user.joe", "DELETED.user.jane.5F3A2B1C"},
		Registration: Registration{Password: strings.Repeat("p", minPassword)}}
	token := fsm.Token{ID: req.Proof.ID, SecretHash: sha256.Sum256([]byte(req.Proof.Secret)), Role: fsm.RoleAgent,
		UsesLeft: 1, ExpiresUnix: r.now.Unix() + 1}
	r.must(r.host.Propose(r.t.Context(), fsm.PutToken{Token: token}))
	r.mustRegister(req)
	return req
}

// checkRequest holds for any bytes: only the exact proof gets a response, and only a registration has an effect or
// returns passwords.
func (r *rig) checkRequest(t *testing.T, valid jointoken.Proof, call string, body []byte) (served bool) {
	var req request
	entitled := json.Unmarshal(body, &req) == nil && req.Proof == valid && slices.Contains(allCalls[:3], call)
	before := r.host.State().Index()

	response, err := r.host.ServeTokenHolder(t.Context(), call, body)
	if err != nil {
		response = []byte(err.Error())
	}
	switch registered := err == nil && call == callRegister.Name; {
	case errors.Is(err, service.ErrPanic):
		t.Fatalf("%s %q: %v", call, body, err)
	case err == nil && !entitled:
		t.Fatalf("%s %q was served", call, body)
	case !registered && r.host.State().Index() != before:
		t.Fatalf("%s %q has changed the state: %v", call, body, err)
	case !registered && strings.Contains(string(response), adminPassword):
		t.Fatalf("%s %q has returned a password", call, body)
	}
	return err == nil
}

func TestOnlyTheExactProofIsServed(t *testing.T) {
	r, random := newRig(t, "murder"), seed.Rand(t)
	req := r.fixedRequest()
	pieces := []string{"", " ", "x", ".", "!", `"`, `\`, `\u0000`, "\xff", "{", "}", "[", ",", "null", `"proof":{},`}

	served := 0
	for range 1500 {
		body := r.encode(req)
		for range 1 + random.IntN(3) {
			at := random.IntN(len(body))
			body = slices.Replace(body, at, min(len(body), at+random.IntN(4)), []byte(pieces[random.IntN(len(pieces))])...)
		}
		if r.checkRequest(t, req.Proof, allCalls[random.IntN(len(allCalls))], body) {
			served++
		}
	}
	if served == 0 {
		t.Error("no request has reached a handler")
	}
}

func FuzzRequestWithoutCertificate(f *testing.F) {
	r := newRig(f, "murder")
	req := r.fixedRequest()
	for _, call := range allCalls {
		f.Add(call, r.encode(req))
		f.Add(call, []byte(`"be1"`))
	}
	f.Fuzz(func(t *testing.T, call string, body []byte) { r.checkRequest(t, req.Proof, call, body) })
}
