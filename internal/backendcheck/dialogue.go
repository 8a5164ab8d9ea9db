package backendcheck

import (
	"bufio"
	"cmp"
	"context"
	"crypto/tls"
	"crypto/x509"
	"encoding/base64"
	"errors"
	"fmt"
	"io"
	"net/netip"
	"slices"
	"strings"
	"time"

	"murder/internal/backend"
	"murder/internal/imapwire"
)

const (
	maxLine   = 8 << 10
	maxLines  = 200 // of one response
	maxRounds = 8   // of a SASL exchange
)

// stage is how far a login got.
type stage uint8

const (
	connecting stage = iota
	greeting
	offeringTLS
	handshaking
	choosingMechanism
	authenticating // an error at this stage is a refusal
	talking        // any other failure
)

// attempt is one login to one service, and what it showed.
type attempt struct {
	service     backend.Service
	stage       stage
	err         error
	timedOut    bool
	address     netip.Addr
	greeting    string
	offersTLS   bool
	secure      bool
	certificate *x509.Certificate
	mechanisms  []string

	conn *backend.Conn
	in   *bufio.Reader
	protocol
}

// reply is the kind of a line from the server.
type reply uint8

const (
	data reply = iota
	accepted
	refused
	challenge
)

// protocol is what differs between the login dialogues.
type protocol struct {
	// classify returns the kind of a line and, for a challenge, its base64 text.
	classify                     func(line string) (reply, string)
	capabilities, startTLS, quit string
	authenticate                 string // a format for the mechanism and the initial response
	respond                      string // a format for a response
	authz                        string // the user to act as
}

// prefixes classifies lines by how they begin.
func prefixes(ok, no, more string) func(string) (reply, string) {
	return func(line string) (reply, string) {
		switch {
		case strings.HasPrefix(line, ok):
			return accepted, ""
		case strings.HasPrefix(line, no):
			return refused, ""
		case strings.HasPrefix(line, more):
			return challenge, strings.TrimSpace(line[len(more):])
		}
		return data, ""
	}
}

var protocols = map[backend.Service]protocol{
	backend.IMAP: {classify: prefixes("a OK", "a ", "+"), capabilities: "a CAPABILITY", startTLS: "a STARTTLS", quit: "a LOGOUT",
		authenticate: "a AUTHENTICATE %s %s", respond: "%s"},
	backend.POP3: {classify: prefixes("+OK", "-ERR", "+"), capabilities: "CAPA", startTLS: "STLS", quit: "QUIT",
		authenticate: "AUTH %s %s", respond: "%s", authz: probeUser},
	backend.LMTP: {classify: classifyLMTP, capabilities: "LHLO murder-check", startTLS: "STARTTLS", quit: "QUIT",
		authenticate: "AUTH %s %s", respond: "%s"},
	// Cyrus: timsieved/parser.c, cmd_authenticate, admits no other user without an inbox.
	backend.Sieve: {classify: classifySieve, startTLS: "STARTTLS", quit: "LOGOUT",
		authenticate: `AUTHENTICATE "%s" "%s"`, respond: `"%s"`, authz: "anonymous"},
}

func classifyLMTP(line string) (reply, string) {
	switch {
	case len(line) > 3 && line[3] == '-':
		return data, ""
	case strings.HasPrefix(line, "2"):
		return accepted, ""
	case strings.HasPrefix(line, "334"):
		return challenge, strings.TrimSpace(line[3:])
	}
	return refused, ""
}

// classifySieve takes every line that is not a status for data: a challenge has no marker (RFC 5804 section 2.1).
func classifySieve(line string) (reply, string) {
	switch word, _, _ := strings.Cut(line, " "); word {
	case "OK":
		return accepted, ""
	case "NO", "BYE":
		return refused, ""
	}
	return data, ""
}

// login connects to a service and authenticates as a frontend would.
func (t Target) login(ctx context.Context, svc backend.Service) *attempt {
	ctx, cancel := context.WithTimeout(ctx, t.limit())
	defer cancel()
	a, set := &attempt{service: svc, protocol: protocols[svc]}, t.set()
	if a.conn, a.err = set.Dial(ctx, t.Server, svc); a.err != nil {
		if errors.Is(a.err, backend.ErrTLS) {
			a.stage = handshaking
		}
		if errors.Is(a.err, backend.ErrHung) { // another probe is waiting for the greeting
			a.stage = greeting
		}
		a.timedOut = backend.TimedOut(a.err)
		return a
	}
	defer a.conn.Leave(a.quit + "\r\n")
	deadline, _ := ctx.Deadline()
	_ = a.conn.SetDeadline(deadline) // a closed connection fails the first read
	defer context.AfterFunc(ctx, func() { a.conn.Close() })()
	if peer, err := netip.ParseAddrPort(a.conn.RemoteAddr().String()); err == nil {
		a.address = peer.Addr().Unmap()
	}
	a.in = bufio.NewReader(a.conn)
	a.err = a.greet(ctx)
	switch {
	case a.err != nil:
	case svc == backend.POP3 && t.Quiet:
		a.stage = choosingMechanism
		_, _, a.err = set.SASL(t.Server, a.mechanisms, a.authz, a.conn.Secured())
	default:
		a.err = a.identify(set)
	}
	a.timedOut = !time.Now().Before(deadline) // err does not tell: the context may close the connection first
	return a
}

// greet reads the greeting and the capabilities, and starts TLS if the settings ask for it.
func (a *attempt) greet(ctx context.Context) (err error) {
	a.stage = greeting
	if a.service != backend.Sieve { // whose greeting is its capabilities
		for first := true; first || a.service == backend.LMTP && strings.HasPrefix(a.greeting, "220-"); first = false {
			if a.greeting, err = a.readLine(); err != nil {
				return fmt.Errorf("no greeting: %w", err)
			}
		}
		if kind, _ := a.classify(strings.Replace(a.greeting, "* ", "a ", 1)); kind != accepted {
			a.stage = talking
			return fmt.Errorf("unexpected greeting %.200q", a.greeting)
		}
		a.stage = talking
	}
	if err := a.readCapabilities(); err != nil {
		return err
	}
	if a.conn.NeedStartTLS() {
		if a.stage = offeringTLS; !a.offersTLS {
			return errors.New("STARTTLS is not offered")
		}
		if _, err := a.ask(a.startTLS); err != nil {
			return fmt.Errorf("STARTTLS fails: %w", err)
		}
		a.stage = handshaking
		if err := a.conn.StartTLS(ctx); err != nil {
			return err
		}
		a.stage = talking
		a.in.Reset(a.conn)
		if err := a.readCapabilities(); err != nil {
			return err
		}
	}
	if conn, ok := a.conn.Conn.(*tls.Conn); ok {
		a.secure, a.certificate = true, conn.ConnectionState().PeerCertificates[0]
	}
	return nil
}

func (a *attempt) readCapabilities() error {
	lines, err := a.ask(a.capabilities)
	for err == nil && a.service == backend.POP3 && len(lines) < maxLines && !slices.Contains(lines, ".") {
		var line string
		line, err = a.readLine()
		lines = append(lines, line)
	}
	a.offersTLS, a.mechanisms = false, nil
	for _, line := range lines {
		words := strings.Fields(strings.NewReplacer(`"`, " ", "250-", "", "250 ", "").Replace(strings.ToUpper(line)))
		for i, word := range words {
			mech, isMech := strings.CutPrefix(word, "AUTH=")
			switch {
			case word == "STARTTLS", word == "STLS":
				a.offersTLS = true
			case isMech:
				a.mechanisms = append(a.mechanisms, mech)
			case i == 0 && (word == "SASL" || word == "AUTH"):
				a.mechanisms = append(a.mechanisms, words[1:]...)
			}
		}
	}
	return err
}

// identify authenticates and, for LMTP, starts a transaction: lmtpd -a needs no login, and others refuse only then.
func (a *attempt) identify(set *backend.Set) error {
	err := a.authenticateSASL(set)
	if a.service != backend.LMTP || err != nil && a.stage != choosingMechanism {
		return err
	}
	_, mailErr := a.ask("MAIL FROM:<>")
	if mailErr == nil || err == nil {
		a.stage = talking
		return mailErr
	}
	return err
}

func (a *attempt) authenticateSASL(set *backend.Set) error {
	a.stage = choosingMechanism
	mech, client, err := set.SASL(a.conn.Server(), a.mechanisms, a.authz, a.conn.Secured())
	if err != nil {
		return err
	}
	a.stage = talking
	_, response, err := client.Start()
	if err != nil {
		return err
	}
	command := fmt.Sprintf(a.authenticate, mech, cmp.Or(base64.StdEncoding.EncodeToString(response), "="))
	for range maxRounds {
		kind, text, err := a.step(command)
		switch {
		case err != nil || kind == accepted:
			return err
		// Cyrus: pop3d.c, openinbox, refuses a user without an inbox with SYS/ after the authentication has succeeded.
		case kind == refused && a.service == backend.POP3 && strings.Contains(text, "maildrop"):
			return nil
		case kind == refused:
			a.stage = authenticating
			return fmt.Errorf("%.200s", strings.TrimPrefix(text, "a "))
		}
		raw, err := base64.StdEncoding.DecodeString(text)
		if err == nil {
			response, err = client.Next(raw)
		}
		if err != nil {
			return fmt.Errorf("%s challenge: %w", mech, err)
		}
		command = fmt.Sprintf(a.respond, base64.StdEncoding.EncodeToString(response))
	}
	return errors.New("the authentication does not end")
}

// step sends one line of a SASL exchange, and returns a challenge or the final line.
func (a *attempt) step(command string) (kind reply, text string, err error) {
	if _, err := io.WriteString(a.conn, command+"\r\n"); err != nil {
		return data, "", err
	}
	for range maxLines {
		line, err := a.readLine()
		if err != nil {
			return data, "", err
		}
		switch kind, text := a.classify(line); {
		case kind == challenge:
			return kind, text, nil
		case kind != data:
			return kind, line, nil
		case a.service == backend.Sieve && !strings.HasPrefix(line, "{"): // a quoted string, or the text of a literal
			return challenge, strings.Trim(line, `"`), nil
		}
	}
	return data, "", errEndless
}

var errEndless = errors.New("the response does not end")

// ask sends a command, unless it is empty, and returns the lines of a positive response.
func (a *attempt) ask(command string) (lines []string, err error) {
	if command != "" {
		if _, err := io.WriteString(a.conn, command+"\r\n"); err != nil {
			return nil, err
		}
	}
	for len(lines) < maxLines {
		line, err := a.readLine()
		if err != nil {
			return nil, err
		}
		lines = append(lines, line)
		switch kind, _ := a.classify(line); kind {
		case data:
		case accepted:
			return lines, nil
		default:
			return nil, fmt.Errorf("%.200s", strings.TrimPrefix(line, "a "))
		}
	}
	return nil, errEndless
}

func (a *attempt) readLine() (string, error) {
	line, err := imapwire.ReadLine(a.in, nil, maxLine)
	return string(line), err
}
