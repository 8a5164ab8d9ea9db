package auth

import (
	"cmp"
	"context"
	"crypto/hmac"
	"crypto/rand"
	"crypto/sha256"
	"crypto/tls"
	"encoding/base64"
	"errors"
	"fmt"
	"strings"

	"github.com/xdg-go/scram"

	"murder/internal/auth/pwhash"
)

const plusSuffix = "-PLUS"

// scramServer adapts xdg-go's conversation to sasl.Server.
type scramServer struct {
	x         *Exchange
	conv      *scram.ServerConversation
	nonce     string
	first     string     // the client's first message
	challenge string     // the response to it
	stored    StoredKeys // that conv checks
	sent      bool       // the final message
	refusal   error      // why no password fits; nil if one does
}

func newScramServer(x *Exchange) (s *scramServer, err error) {
	s = &scramServer{x: x, nonce: rand.Text()}
	s.conv, err = s.conversation(s.keys)
	return s, err
}

func (s *scramServer) conversation(lookup scram.CredentialLookup) (*scram.ServerConversation, error) {
	x := s.x
	base, plus := strings.CutSuffix(x.mech, plusSuffix)
	generator := scram.SHA256
	if base == ScramSHA1 {
		generator = scram.SHA1
	}
	server, err := generator.NewServer(lookup)
	if err != nil {
		return nil, err
	}
	server = server.WithNonceGenerator(func() string { return s.nonce })
	if offered := x.m.usable(base+plusSuffix, x.conn) == nil; !plus && !offered {
		return server.NewConversation(), nil
	}
	binding, err := scram.NewTLSExporterBinding(x.conn.TLS)
	switch {
	case err != nil:
		return nil, err
	case plus:
		return server.NewConversationWithChannelBindingRequired(binding), nil
	}
	// A client that could bind but did not see the -PLUS variant has been lied to.
	return server.NewConversationWithChannelBinding(binding), nil
}

// step takes a message of the client. A conversation checks one password, so it is replayed for each further one.
func (s *scramServer) step(message string) (answer string, err error) {
	s.first = cmp.Or(s.first, message)
	answer, err = s.conv.Step(message)
	for invalidProof(answer) && s.stored.Other != nil {
		s.stored = *s.stored.Other
		if s.conv, err = s.conversation(func(string) (scram.StoredCredentials, error) { return s.stored.credentials(), nil }); err != nil {
			return "", err
		}
		if _, err = s.conv.Step(s.first); err != nil {
			return "", err
		}
		answer, err = s.conv.Step(message)
	}
	return answer, err
}

// invalidProof recognizes the response to a wrong password (RFC 5802 section 7).
func invalidProof(answer string) bool { return strings.HasSuffix(answer, "invalid-proof") }

// bindable reports whether tls-exporter is sound on c (RFC 9266 section 4.2).
func bindable(c Conn) bool { return c.TLS != nil && c.TLS.Version >= tls.VersionTLS13 }

func (s *scramServer) keys(user string) (scram.StoredCredentials, error) {
	mech := strings.TrimSuffix(s.x.mech, plusSuffix)
	user = s.x.conn.user(user)
	s.x.user = user
	if s.x.m.blocked(s.x.conn, user) {
		return scram.StoredCredentials{}, ErrTooManyFailures
	}
	var keys StoredKeys
	err := s.x.m.ask(s.x.ctx, user, func(ctx context.Context, name string) (err error) {
		keys, err = s.x.m.cfg.Source.(KeySource).Keys(ctx, name, mech)
		return err
	})
	if errors.Is(err, ErrRejected) {
		s.refusal = err
		keys, err = s.x.m.nobody(mech, s.x.m.counted(user)), nil // all ways to write a name have one salt
	}
	if err != nil {
		return scram.StoredCredentials{}, sourceErr(err)
	}
	s.stored = keys
	return keys.credentials(), nil
}

func (keys StoredKeys) credentials() scram.StoredCredentials {
	return scram.StoredCredentials{
		KeyFactors: scram.KeyFactors{Salt: string(keys.Salt), Iters: keys.Iterations},
		StoredKey:  keys.StoredKey,
		ServerKey:  keys.ServerKey,
	}
}

// nobody returns keys that no password fits, with a salt that does not change between attempts.
func (m *Mechanisms) nobody(mech, user string) StoredKeys {
	mac := hmac.New(sha256.New, m.salts)
	mac.Write([]byte(mech + "\x00" + user))
	return StoredKeys{Keys: pwhash.RandomKeys(mech, mac.Sum(nil)[:16])}
}

func (s *scramServer) Next(response []byte) (challenge []byte, done bool, err error) {
	switch {
	case response == nil:
		return []byte{}, false, nil
	case s.sent:
		if len(response) != 0 {
			return nil, false, fmt.Errorf("%w: response to the final message", ErrMalformed)
		}
		return nil, true, nil
	}
	known := s.conv.Username() != "" // past the first message
	answer, err := s.step(string(response))
	switch {
	case invalidProof(answer):
		return nil, false, cmp.Or(s.refusal, ErrRejected)
	case err != nil && known && !ours(err):
		return nil, false, fmt.Errorf("%w: %w", ErrRejected, err)
	case err != nil:
		return nil, false, err
	case !s.conv.Valid():
		s.challenge = answer
		return []byte(answer), false, nil
	}
	account, err := s.x.m.resolve(s.x.ctx, s.stored.Account, s.x.user, s.x.conn)
	if err != nil {
		return nil, false, sourceErr(err)
	}
	if s.x.result, err = s.x.m.authorize(s.x.ctx, account, s.conv.AuthzID(), s.x.conn); err != nil {
		return nil, false, sourceErr(err)
	}
	if s.x.secret != nil {
		*s.x.secret = s.secret(string(response))
	}
	s.sent = true
	return []byte(answer), false, nil
}

// secret takes the client's key from its final message. The conversation has validated both of the client's messages.
func (s *scramServer) secret(final string) Secret {
	bare := strings.SplitN(s.first, ",", 3)[2] // without the GS2 header (RFC 5802 section 7)
	signed, encoded, _ := strings.Cut(final, ",p=")
	proof, _ := base64.StdEncoding.DecodeString(encoded)

	mech := strings.TrimSuffix(s.x.mech, plusSuffix)
	return Secret{Mech: mech, ClientKey: s.stored.ClientKey(mech, bare+","+s.challenge+","+signed, proof)}
}

func randomBytes(n int) []byte {
	b := make([]byte, n)
	rand.Read(b) // never fails
	return b
}
