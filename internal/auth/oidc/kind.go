package oidc

import (
	"strings"

	"github.com/go-jose/go-jose/v4"
	"github.com/go-jose/go-jose/v4/jwt"
)

// checkKind refuses a token that is not an access token (RFC 9068 section 4). An issuer signs other tokens with the
// same keys and audience, and clients pass those around more freely. token is nil for an opaque one.
func (i *issuer) checkKind(token *jwt.JSONWebToken, c claims) error {
	header := ""
	if token != nil && len(token.Headers) > 0 {
		header, _ = token.Headers[0].ExtraHeaders[jose.HeaderType].(string)
	}
	switch kind := kindOf(header, c); {
	case kind == accessToken, kind == idToken && i.AllowIDTokens:
		return nil
	case kind == idToken:
		return refuse("this is an ID token: have the client send its access token, or set allow_id_tokens")
	default:
		return refuse("this is a %s token, not an access token", kind)
	}
}

const (
	accessToken = "access"
	idToken     = "id"
)

// kindOf tells what a token is for. Few issuers write RFC 9068's type, so a token counts as an access token unless
// something shows that it is not.
func kindOf(header string, c claims) string {
	has := func(claim string) bool { return c[claim] != nil }
	declared := false
	// The header's type; Keycloak's typ; Cognito's token_use; token_type of an introspection (RFC 7662 section 2.2).
	for _, label := range []string{header, c.text("typ"), c.text("token_use"), c.text("token_type")} {
		label = strings.TrimSuffix(strings.TrimPrefix(strings.ToLower(label), "application/"), "+jwt")
		switch label = strings.TrimRight(strings.TrimSuffix(label, "token"), "_- "); label {
		case "at", accessToken, "bearer":
			declared = true
		case idToken, "refresh", "offline", "logout":
			return label
		}
	}
	switch {
	case has("events"): // OpenID Connect Back-Channel Logout section 2.4
		return "logout"
	case declared:
		return accessToken
	case has("at_hash"), has("c_hash"): // OpenID Connect Core sections 3.1.3.6 and 3.3.2.11
		return idToken
	case has("scope"), has("scp"):
		return accessToken
	case has("nonce"), has("tid") && !has("azp") && !has("appid"): // Entra ID names the client in access tokens only
		return idToken
	}
	return accessToken
}
