package kerberos

import (
	"bytes"
	"errors"
	"net/netip"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/jcmturner/gokrb5/v8/asn1tools"
	"github.com/jcmturner/gokrb5/v8/crypto"
	"github.com/jcmturner/gokrb5/v8/gssapi"
	"github.com/jcmturner/gokrb5/v8/iana/etypeID"
	"github.com/jcmturner/gokrb5/v8/iana/keyusage"
	"github.com/jcmturner/gokrb5/v8/iana/nametype"
	"github.com/jcmturner/gokrb5/v8/keytab"
	"github.com/jcmturner/gokrb5/v8/messages"
	"github.com/jcmturner/gokrb5/v8/types"

	"murder/internal/auth"
)

const (
	realm = "EXAMPLE.ORG"
	kind  = etypeID.AES256_CTS_HMAC_SHA1_96
)

var imap = auth.Conn{Protocol: "imap", Peer: netip.MustParseAddrPort("127.0.0.1:1")}

// known are the services with a key in the keytab, the web server's too.
var known = []string{"imap/mail", "HTTP/www"}

func acceptor(t *testing.T) (*Acceptor, *keytab.Keytab) {
	t.Helper()
	keys := keytab.New()
	for _, name := range known {
		if err := keys.AddEntry(name, realm, "secret", time.Now(), 2, kind); err != nil {
			t.Fatal(err)
		}
	}
	data, err := keys.Marshal()
	path := filepath.Join(t.TempDir(), "krb5.keytab")
	if err == nil {
		err = os.WriteFile(path, data, 0o600)
	}
	if err != nil {
		t.Fatal(err)
	}
	a, err := New(Config{Keytab: path, Realm: realm})
	if err != nil {
		t.Fatal(err)
	}
	return a, keys
}

// request makes what a client begins with, and the key of its ticket.
func request(t *testing.T, keys *keytab.Keytab, service, crealm string, at time.Time, more ...types.AuthorizationDataEntry) ([]byte, types.EncryptionKey) {
	t.Helper()
	cname, sname := types.NewPrincipalName(nametype.KRB_NT_PRINCIPAL, "alice"), types.NewPrincipalName(nametype.KRB_NT_PRINCIPAL, service)
	ticket, session, err := messages.NewTicket(cname, crealm, sname, realm, types.NewKrbFlags(), keys, kind, 2, time.Now(), time.Now(), time.Now().Add(time.Hour), time.Now().Add(time.Hour))
	if err != nil {
		t.Fatal(err)
	}
	authenticator, err := types.NewAuthenticator(crealm, cname)
	if err != nil {
		t.Fatal(err)
	}
	authenticator.CTime, authenticator.AuthorizationData = at.UTC(), more
	req, err := messages.NewAPReq(ticket, session, authenticator)
	if err != nil {
		t.Fatal(err)
	}
	types.SetFlag(&req.APOptions, 2)
	b, err := req.Marshal()
	if err != nil {
		t.Fatal(err)
	}
	return asn1tools.AddASNAppTag(bytes.Join([][]byte{mechanism, requestID, b}, nil), 0), session
}

// subkey reads the fresh key out of our answer, as the holder of the ticket can.
func subkey(t *testing.T, answer []byte, session types.EncryptionKey) types.EncryptionKey {
	t.Helper()
	_, inner, ok := bytes.Cut(answer, answerID)
	var reply messages.APRep
	if !ok || reply.Unmarshal(inner) != nil {
		t.Fatalf("no answer: %x", answer)
	}
	plain, err := crypto.DecryptEncPart(reply.EncPart, session, keyusage.AP_REP_ENCPART)
	var part messages.EncAPRepPart
	if err == nil {
		err = part.Unmarshal(plain)
	}
	if err != nil {
		t.Fatal(err)
	}
	return part.Subkey
}

func begin(a *Acceptor) (*server, *auth.Proof) {
	got := &auth.Proof{}
	return &server{acceptor: a, conn: imap, proven: func(_ string, p auth.Proof, err error) error {
		*got = p
		return err
	}}, got
}

// A recorded login cannot be played again, neither here nor to another frontend with the same keytab.
func TestReplay(t *testing.T) {
	a, keys := acceptor(t)
	first, session := request(t, keys, "imap/mail", realm, time.Now())
	s, got := begin(a)
	answer, _, err := s.Next(first)
	if err != nil {
		t.Fatal(err)
	}
	if _, _, err := s.Next([]byte{}); err != nil {
		t.Fatal(err)
	}
	key := subkey(t, answer, session)
	token, err := gssapi.NewInitiatorWrapToken([]byte{noLayer, 0, 0, 0}, key)
	if err != nil {
		t.Fatal(err)
	}
	token.Flags, token.CheckSum = acceptorSubkey, nil
	if err := token.SetCheckSum(key, keyusage.GSSAPI_INITIATOR_SEAL); err != nil {
		t.Fatal(err)
	}
	last, err := token.Marshal()
	if err != nil {
		t.Fatal(err)
	}
	if _, done, err := s.Next(last); !done || err != nil || got.Name != "alice" {
		t.Fatalf("%v %v %+v", done, err, got)
	}
	again, got := begin(a)
	again.Next(first)
	again.Next([]byte{})
	if _, done, err := again.Next(last); done || !errors.Is(err, auth.ErrRejected) || got.Name != "" {
		t.Errorf("played again: %v %v %+v", done, err, got)
	}
}

func TestRefusals(t *testing.T) {
	a, keys := acceptor(t)
	strange := keytab.New()
	if err := strange.AddEntry("imap/other", realm, "secret", time.Now(), 2, kind); err != nil {
		t.Fatal(err)
	}
	for _, c := range []struct {
		name, service, realm string
		keys                 *keytab.Keytab
		at                   time.Duration
		want                 string
	}{
		{"another service", "HTTP/www", realm, keys, 0, "ticket is for HTTP/www, not for imap/..."},
		{"another realm", "imap/mail", "OTHER.ORG", keys, 0, "alice@OTHER.ORG is not in realm EXAMPLE.ORG"},
		{"clocks", "imap/mail", realm, keys, -7 * time.Minute, "the clocks differ by 7m"},
		{"no key", "imap/other", realm, strange, 0, "no key for imap/other@EXAMPLE.ORG in krb5.keytab"},
	} {
		first, _ := request(t, c.keys, c.service, c.realm, time.Now().Add(c.at))
		s, _ := begin(a)
		if _, _, err := s.Next(first); !errors.Is(err, auth.ErrRejected) || !strings.Contains(err.Error(), c.want) {
			t.Errorf("%s: %v", c.name, err)
		}
	}
	for _, nonsense := range [][]byte{{}, {0x60}, []byte("nonsense"), asn1tools.AddASNAppTag(append(bytes.Clone(mechanism), requestID...), 0)} {
		s, _ := begin(a)
		if _, _, err := s.Next(nonsense); !errors.Is(err, auth.ErrRejected) {
			t.Errorf("%x: %v", nonsense, err)
		}
	}
}

// Who is in a thousand groups of a Windows domain has a large ticket.
func TestLargeTicket(t *testing.T) {
	a, keys := acceptor(t)
	first, _ := request(t, keys, "imap/mail", realm, time.Now(), types.AuthorizationDataEntry{ADType: 1, ADData: make([]byte, 47_000)})
	source, err := auth.NewUsers()
	if err != nil {
		t.Fatal(err)
	}
	m := auth.NewMechanisms(auth.Config{Source: source, Further: map[string]auth.Mechanism{auth.GSSAPI: a.Mechanism()}, Pause: -1})
	x, err := m.Start(t.Context(), auth.GSSAPI, imap)
	if err != nil {
		t.Fatal(err)
	}
	if answer, _, err := x.Next(first); err != nil || len(answer) == 0 {
		t.Errorf("a ticket of %d octets: %v", len(first), err)
	}
}
