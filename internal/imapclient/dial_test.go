package imapclient

import (
	"errors"
	"testing"

	"murder/internal/imapwire"
)

func TestDeniedUserIsNotOurWrongPassword(t *testing.T) {
	const denied = "SASL(-21): account disabled: Access to this service has been blocked"
	for _, c := range []struct {
		authz, text string
		want        error
	}{
		{"kim", "authorization failure", ErrNotAuthorized},
		{"kim", denied, ErrNotAuthorized},
		{"", denied, ErrCredentials},
		{"kim", "authentication failure", ErrCredentials},
	} {
		if err := (proxyLogin{authz: c.authz}).end(nil, imapwire.No, "", c.text); !errors.Is(err, c.want) {
			t.Errorf("%q for %q: got %v", c.text, c.authz, err)
		}
	}
}
