package imapclient

import (
	"cmp"
	"context"
	"encoding/base64"
	"errors"
	"fmt"
	"io"
	"strings"
	"time"

	"github.com/emersion/go-sasl"

	"murder/internal/backend"
	"murder/internal/imapwire"
)

// handshake is the dialogue from the greeting to the end of the login. If the server's capabilities are cached, the login
// is sent before the greeting arrives, which saves a round trip.
//
// Cyrus 3.6.1 discards commands that are pipelined after AUTHENTICATE, so none is.
type handshake struct {
	*Conn
	cache *Cache
	slow  *time.Timer // stopped by the greeting
	final bool        // the server may have checked the password, so the login must not be retried
}

// method is a way to log in.
type method interface {
	// begin sends the login. The capabilities before login are known at that point.
	begin(*handshake) (*exchange, error)
	// once reports whether the password may be wrong, and so must be checked at most once.
	once() bool
	// end interprets the tagged response. An error makes the connection unusable.
	end(h *handshake, st imapwire.Status, code, text string) error
}

// exchange is a login in progress.
type exchange struct {
	client  sasl.Client // nil for LOGIN
	mech    string
	early   bool // the initial response went with the command
	tag     string
	initial []byte // not sent yet
}

// run logs in and returns what the server offered before the login. cached is what it offered last time, or nil.
func (h *handshake) run(ctx context.Context, m method, cached Caps) (offered Caps, err error) {
	var x *exchange
	if cached.Has("SASL-IR") && !h.Net.NeedStartTLS() {
		h.Caps = cached
		if x, err = m.begin(h); err != nil {
			return nil, err
		}
	}
	if err := h.greet(ctx, cached); err != nil {
		return nil, err
	}
	if x == nil {
		if x, err = m.begin(h); err != nil {
			return nil, err
		}
	}
	offered, h.final = h.Caps, m.once()
	st, code, text, err := h.finish(x)
	switch {
	case errors.Is(err, ErrCredentials): // an unexpected challenge
		h.final = false
	case err == nil && st != imapwire.OK && h.final && cached != nil && !h.supports(x, st):
		h.final = false
		err = fmt.Errorf("%w: it no longer accepts this login: %.200s", ErrProtocol, text)
	}
	if err != nil {
		return nil, err
	}
	return offered, m.end(h, st, code, text)
}

// supports asks a server that refused a login whether it offers that mechanism. If it does, it has checked the password.
// The greeting cannot tell: it need not list capabilities, and they change with TLS.
func (h *handshake) supports(x *exchange, st imapwire.Status) bool {
	_ = h.readCaps("") // without a response, the cached capabilities count
	if x.client == nil {
		return !h.Caps.Has("LOGINDISABLED")
	}
	return h.Caps.Has("AUTH="+x.mech) && (!x.early || st == imapwire.No || h.Caps.Has("SASL-IR"))
}

// greet reads the greeting and starts TLS if the server's settings require it.
func (h *handshake) greet(ctx context.Context, cached Caps) error {
	greeting, err := h.In.AppendLine(nil, maxGreeting)
	h.slow.Stop()
	if err != nil {
		return fmt.Errorf("%w: reading the greeting: %w", ErrProtocol, err)
	}
	h.In.ReadDirectly(h.Net.Conn) // the circuit breaker has seen the first byte
	if isBye(greeting) {
		return protocolError(ParseBye(greeting))
	}
	// PREAUTH would mean that we act as a user whom we did not choose.
	st, code, text := imapwire.ParseStatus(greeting)
	h.Greeting = text
	if !strings.HasPrefix(string(greeting), "* ") || st != imapwire.OK {
		return fmt.Errorf("%w: unexpected greeting %.80q", ErrProtocol, greeting)
	}
	if imapwire.CodeName(code) == "CAPABILITY" || cached == nil {
		if err := h.readCaps(code); err != nil {
			return err
		}
	}
	if !h.Net.NeedStartTLS() {
		return nil
	}
	if cached == nil && !h.Caps.Has("STARTTLS") {
		return fmt.Errorf("%w: STARTTLS is not offered", backend.ErrTLS)
	}
	if _, err := h.Run("STARTTLS"); err != nil {
		return err
	}
	h.In.Release()
	if err := h.Net.StartTLS(ctx); err != nil {
		return err
	}
	h.resetReader()
	if cached != nil {
		h.Caps = cached
		return nil
	}
	return h.readCaps("")
}

// readCaps takes the capabilities from a response code, or requests them.
func (h *handshake) readCaps(code string) error {
	if imapwire.CodeName(code) == "CAPABILITY" {
		h.Caps = h.cache.parse(code[len("CAPABILITY"):])
		return nil
	}
	untagged, err := h.Run("CAPABILITY")
	if err != nil {
		return err
	}
	for _, line := range untagged {
		if rest, ok := strings.CutPrefix(strings.ToUpper(line), "* CAPABILITY "); ok {
			h.Caps = h.cache.parse(rest)
		}
	}
	return nil
}

func (h *handshake) beginSASL(mech string, client sasl.Client) (*exchange, error) {
	_, initial, err := client.Start()
	if err != nil {
		return nil, fmt.Errorf("%w: %w", ErrCredentials, err)
	}
	x := &exchange{client: client, mech: mech, initial: initial}
	cmd := "AUTHENTICATE " + mech
	if initial != nil && h.Caps.Has("SASL-IR") {
		cmd += " " + cmp.Or(base64.StdEncoding.EncodeToString(initial), "=") // RFC 4959 section 3
		x.initial, x.early = nil, true
	}
	x.tag, err = h.sendLogin(cmd)
	return x, err
}

// sendLogin sends the login command, preceded in the same packet by ID, so that the server can log the client's address
// for a failed login too. ID is valid in any state (RFC 2971 section 3.1).
func (h *handshake) sendLogin(cmd string) (tag string, err error) {
	hello := h.Hello
	if hello == "" || !h.Caps.Has("ID") {
		return h.Send(cmd)
	}
	h.Hello = ""
	return h.Send(hello, cmd)
}

// finish responds to the server's challenges and returns the tagged response.
func (h *handshake) finish(x *exchange) (st imapwire.Status, code, text string, err error) {
	for {
		line, err := h.In.ReadResponse(maxResponse)
		if err != nil {
			return 0, "", "", protocolError(err)
		}
		if rest, ok := strings.CutPrefix(string(line), "+"); ok && x.client != nil {
			response, err := x.respond(strings.TrimSpace(rest))
			if err != nil {
				return 0, "", "", err
			}
			if _, err := io.WriteString(h.Net, base64.StdEncoding.EncodeToString(response)+"\r\n"); err != nil {
				return 0, "", "", protocolError(err)
			}
			continue
		}
		if strings.HasPrefix(string(line), x.tag+" ") {
			st, code, text = imapwire.ParseStatus(line)
			return st, code, text, nil
		}
	}
}

func (x *exchange) respond(challenge string) ([]byte, error) {
	if initial := x.initial; initial != nil {
		x.initial = nil
		return initial, nil
	}
	raw, err := base64.StdEncoding.DecodeString(challenge)
	if err != nil {
		return nil, fmt.Errorf("%w: challenge is not base64", ErrProtocol)
	}
	response, err := x.client.Next(raw)
	if err != nil {
		return nil, fmt.Errorf("%w: %w", ErrCredentials, err)
	}
	return response, nil
}
