package oidc

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"strings"

	"github.com/emersion/go-sasl"

	"murder/internal/auth"
)

// Mechanisms returns OAUTHBEARER (RFC 7628) and XOAUTH2, which mail programs know from Google and Microsoft: they
// differ in how the client begins. Tokens are read only from connections on which private says yes.
func Mechanisms(issuers *Issuers, private func(auth.Conn) bool) map[string]auth.Mechanism {
	mechanism := func(read func(string) (message, error)) auth.Mechanism {
		return auth.Mechanism{
			Usable: private,
			Start: func(ctx context.Context, c auth.Conn, proven auth.Proven) sasl.Server {
				return &server{ctx: ctx, issuers: issuers, proven: proven, read: read}
			},
		}
	}
	return map[string]auth.Mechanism{auth.OAuthBearer: mechanism(readBearer), auth.XOAuth2: mechanism(readXOAuth2)}
}

// message is what the client sends: as whom it wants to act, "" for whom the token names, and the token.
type message struct{ user, token string }

type server struct {
	ctx     context.Context
	issuers *Issuers
	proven  auth.Proven
	read    func(string) (message, error)
	refused error // the client has been told, and has one more line to say
}

// Next implements sasl.Server.
func (s *server) Next(response []byte) (challenge []byte, done bool, err error) {
	switch {
	case s.refused != nil:
		// Clients answer with 0x01, nothing, the same token, or whatever else: it means the same.
		return nil, false, s.refused
	case response == nil:
		return []byte{}, false, nil
	}
	m, err := s.read(string(response))
	if err != nil {
		return nil, false, fmt.Errorf("%w: %w", auth.ErrMalformed, err)
	}
	proof, bad := s.issuers.Verify(s.ctx, m.token)
	if err = s.proven(m.user, proof, bad); bad == nil || !errors.Is(bad, auth.ErrRejected) {
		// The token is good, or could not be checked. A client that hears of a bad one throws it away.
		return nil, err == nil, err
	}
	s.refused = err
	// Google's, Microsoft's and RFC 7628's clients look at the status.
	text, err := json.Marshal(map[string]string{"status": "invalid_token", "schemes": "bearer", "scope": s.issuers.scope()})
	return text, false, err
}

// Refused implements auth.Refuser.
func (s *server) Refused() error { return s.refused }

// readBearer reads "n,a=USER,^Ahost=HOST^Aport=PORT^Aauth=Bearer TOKEN^A^A". Keys that we do not know are for others.
func readBearer(text string) (message, error) {
	header, rest, ok := strings.Cut(text, "\x01")
	parts := strings.Split(header, ",")
	// RFC 5801 section 4: the channel binding flag is n or y, as no binding is offered.
	if !ok || len(parts) != 3 || parts[2] != "" || parts[0] != "n" && parts[0] != "y" {
		return message{}, errors.New("no GS2 header without channel binding")
	}
	user, named := strings.CutPrefix(parts[1], "a=")
	if parts[1] != "" && !named {
		return message{}, errors.New("malformed authorization identity")
	}
	user = strings.NewReplacer("=2C", ",", "=3D", "=").Replace(user)
	_, token, err := fields(rest)
	return message{user, token}, err
}

// readXOAuth2 reads "user=USER^Aauth=Bearer TOKEN^A^A".
func readXOAuth2(text string) (message, error) {
	user, token, err := fields(text)
	return message{user, token}, err
}

func fields(text string) (user, token string, err error) {
	for field := range strings.SplitSeq(text, "\x01") {
		key, value, _ := strings.Cut(field, "=")
		switch key {
		case "user":
			user = value
		case "auth":
			scheme, rest, _ := strings.Cut(value, " ")
			if !strings.EqualFold(scheme, "Bearer") {
				return "", "", errors.New("no bearer token")
			}
			token = strings.TrimSpace(rest)
		}
	}
	if token == "" {
		err = errors.New("no token")
	}
	return user, token, err
}
