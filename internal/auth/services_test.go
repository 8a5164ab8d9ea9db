package auth

import (
	"net/netip"
	"testing"

	"github.com/emersion/go-sasl"

	"murder/internal/auth/pwhash"
)

type oneService []Password

func (s oneService) Service(name string) (Service, bool) {
	return Service{Account{Name: name}, s}, name == "be1"
}

func (oneService) KeyMechs() []string { return []string{ScramSHA256, ScramSHA1} }

// Verifiers of two passwords serve every mechanism, and the login says which one was used.
func TestTwoPasswords(t *testing.T) {
	var passwords oneService
	var verifier string
	for _, password := range []string{"old", "new"} {
		var err error
		if verifier, err = pwhash.NewVerifier(password, verifier); err != nil {
			t.Fatal(err)
		}
		hash, err := pwhash.ParseVerifier(verifier)
		if err != nil {
			t.Fatal(err)
		}
		passwords = append(passwords, Password{hash, password})
	}
	m := NewMechanisms(Config{Source: Services{passwords}, Pause: -1, KeepSecrets: true})
	for _, mech := range []string{ScramSHA256, ScramSHA1, Plain, Login} {
		for password, want := range map[string]string{"old": "old", "new": "new", "wrong": ""} {
			client, err := NewScramClient(mech, "be1", password, "")
			switch mech {
			case Plain:
				client, err = sasl.NewPlainClient("", "be1", password), nil
			case Login:
				client, err = sasl.NewLoginClient("be1", password), nil
			}
			if err != nil {
				t.Fatal(err)
			}
			x, err := m.Start(t.Context(), mech, Conn{Peer: netip.MustParseAddrPort("127.0.0.1:1")})
			if err != nil {
				t.Fatal(err)
			}
			_, message, err := client.Start()
			for done := false; err == nil && !done; {
				if message, done, err = x.Next(message); err == nil && !done {
					message, err = client.Next(message)
				}
			}
			if got := x.Result().Label; got != want || (err == nil) != (want != "") {
				t.Errorf("%s with password %q: logged in with %q, %v", mech, password, got, err)
			}

			account, _ := passwords.Service("be1")
			if account.Accepts(t.Context(), *x.Result().Secret) != (want != "") {
				t.Errorf("%s with password %q: another server judges its secret differently", mech, password)
			}
			stored := passwords[0].Hash.(pwhash.Keyed).ScramKeys(ScramSHA256)
			if account.Accepts(t.Context(), Secret{Mech: ScramSHA256, ClientKey: stored.StoredKey}) {
				t.Error("the stored key is accepted as a secret")
			}
		}
	}
}
