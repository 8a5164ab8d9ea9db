package smtpauth

import (
	"context"
	"encoding/base64"
	"errors"
	"fmt"
	"strings"

	"murder/internal/auth"
)

// login is the SASL exchange in progress on a connection, if there is one.
type login struct {
	auth     *auth.Mechanisms
	id       string
	exchange *auth.Exchange
	cancel   context.CancelFunc
}

// handle returns the reply to AUTH or CONT. An error is a temporary failure.
func (l *login) handle(ctx context.Context, r request) (string, error) {
	if r.verb == "AUTH" {
		if err := l.start(ctx, r); err != nil {
			return refusal(r.id, err)
		}
	}
	if l.exchange == nil || l.id != r.id {
		return "", errProtocol
	}

	response, err := decode(r.response)
	if err != nil {
		l.abandon()
		return refusal(r.id, auth.ErrMalformed)
	}
	challenge, done, err := l.exchange.Next(response)
	if err == nil && !done {
		return "CONT\t" + r.id + "\t" + base64.StdEncoding.EncodeToString(challenge) + "\n", nil
	}

	defer l.abandon()
	if err != nil {
		return refusal(r.id, err)
	}
	return "OK\t" + r.id + "\tuser=" + l.exchange.Result().Authz + "\n", nil
}

// start replaces the exchange, because Postfix does not report that a client has cancelled one.
func (l *login) start(ctx context.Context, r request) (err error) {
	l.abandon()
	ctx, l.cancel = context.WithCancel(ctx)
	l.id, r.client.Gate = r.id, printableNames{}
	l.exchange, err = l.auth.Start(ctx, r.mech, r.client)
	return err
}

// abandon ends the exchange. It records a refusal that the client has not acknowledged, but skips the pause, which would
// delay the MTA's next client.
func (l *login) abandon() {
	if l.cancel != nil {
		l.cancel()
	}
	if l.exchange != nil {
		_ = l.exchange.Stop() // it is logged
	}
	l.exchange = nil
}

// refusal returns the reply for a permanent failure, and any other as an error. The MTA shows the reason to its client.
func refusal(id string, err error) (string, error) {
	if errors.Is(err, auth.ErrUnavailable) {
		return "", err
	}
	if errors.Is(err, auth.ErrNotAuthorized) {
		err = auth.ErrRejected // otherwise it would confirm the password
	}
	for _, reason := range []error{auth.ErrRejected, auth.ErrMalformed, auth.ErrNeedsTLS, auth.ErrUnknownMechanism} {
		if errors.Is(err, reason) {
			return "FAIL\t" + id + "\treason=" + reason.Error() + "\n", nil
		}
	}
	return "", err
}

// printableNames admits the users whose name reaches the MTA unchanged. A tab would add a field to the reply. Postfix
// replaces what is not printable ASCII with "?" (xsasl_dovecot_parse_reply_args), and would then look up another name's lock.
type printableNames struct{}

// Admit implements auth.Gate.
func (printableNames) Admit(a auth.Account) error {
	if strings.ContainsFunc(a.Name, func(r rune) bool { return r < ' ' || r > '~' }) {
		return fmt.Errorf("%w: an MTA needs a user name in printable ASCII", auth.ErrNotAuthorized)
	}
	return nil
}
