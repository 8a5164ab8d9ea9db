// Package auth finds out who a client is: SASL (RFC 4422) on the server side, and the sources that
// know accounts and passwords.
//
// Mechanisms: PLAIN (RFC 4616), LOGIN (obsolete, but mail programs still ask for it), SCRAM-SHA-1 and
// SCRAM-SHA-256 with and without channel binding (RFC 5802, 7677, 9266), EXTERNAL by client
// certificate (RFC 4422 appendix A). Sources: a file of users, a fixed list, the socket of saslauthd,
// and a chain of these. A refusal takes the same time and says the same whether the user exists or not.
//
// Directories, databases, tokens and tickets have packages of their own below this one.
//
// Known gaps: no security layers; channel binding by tls-exporter only; no PAM but by saslauthd. The salt shown for an
// unknown user is stable within one process only.
package auth

import (
	"context"
	"crypto/tls"
	"errors"
	"fmt"
	"net/netip"

	"murder/internal/auth/pwhash"
)

// What callers branch on. Everything else that Start, Next and Password return wraps one of these.
var (
	// ErrRejected means wrong credentials: the client may try again with others. The pause has
	// already been served when it is returned.
	ErrRejected = errors.New("authentication failed")
	// ErrUnknownUser is a rejection by a source that does not know the name, which lets a chain go
	// on. Protocols must not tell it from ErrRejected; Mechanisms never returns it.
	ErrUnknownUser = fmt.Errorf("unknown user: %w", ErrRejected)
	// ErrExpired is a rejection of a password that was right, but has expired.
	ErrExpired = fmt.Errorf("password expired: %w", ErrRejected)
	// ErrUnavailable is a temporary failure: the credentials could not be checked.
	ErrUnavailable = errors.New("authentication is temporarily unavailable")
	// ErrTooManyFailures means that the peer's address must wait; it wraps ErrUnavailable.
	ErrTooManyFailures = fmt.Errorf("too many failed logins: %w", ErrUnavailable)
	// ErrNotAuthorized means right credentials, but not the right to act as the user asked for.
	ErrNotAuthorized = errors.New("not authorized to act as that user")
	// ErrUnknownMechanism means a mechanism that is not offered.
	ErrUnknownMechanism = errors.New("unknown mechanism")
	// ErrNeedsTLS means a mechanism that would show the password to the network.
	ErrNeedsTLS = errors.New("mechanism needs a secured connection")
	// ErrMalformed means a response that breaks the mechanism's grammar or a limit.
	ErrMalformed = errors.New("malformed response")
)

// MaxResponse is the longest decoded SASL response in octets. A protocol needs to read no more than
// MaxEncoded octets of base64 for one response.
//
// Active Directory writes a user's groups into his ticket, of which Windows takes 48000 octets at most: MaxTokenSize.
const (
	MaxResponse = 48000
	MaxEncoded  = (MaxResponse + 2) / 3 * 4
)

// Conn is what is known about a client before it logs in.
type Conn struct {
	Protocol string // imap, pop3, sieve, lmtp, mupdate: for logs, metrics and saslauthd's service
	Peer     netip.AddrPort
	Local    netip.AddrPort
	TLS      *tls.ConnectionState // nil in clear
	// ProxyTLS means that the client's TLS has ended at a trusted load balancer.
	ProxyTLS  bool
	SessionID string

	// Origin is where the peer says that its user is. Only trusted webmail servers are believed: see Client.
	Origin netip.AddrPort

	// Login removes what the protocol allows in a login name besides the user; nil for nothing. It is called for the name
	// that authenticates, and then for the name to act as, if there is one.
	Login LoginNames
	// Gate refuses accounts that may not use the protocol; nil admits all.
	Gate Gate

	// Shown: nobody has typed the name; a token, a ticket or a certificate has it, and its domain counts.
	Shown       bool
	certificate bool // the name is a certificate's
}

// Private reports whether a password may cross the connection: TLS, or both ends on this host.
func (c Conn) Private() bool {
	return c.TLS != nil || c.ProxyTLS || c.Peer.Addr().Unmap().IsLoopback()
}

// Account is a user as a source knows it.
type Account struct {
	Name   string   // canonical
	State  State    // anything but Active refuses every credential
	Groups []string // as ACLs name them
	Admin  bool     // administrator of the whole system; may act as anybody
	Proxy  bool     // may act as any user who is not an administrator

	StateDetail string // what the source read to find State, for the log: "accountExpires"
	// GroupAliases are further names of the account's groups, such as full DNs. Lists in the configuration may use
	// them as group:NAME; ACLs may not.
	GroupAliases []string
	// DirectoryGroups is how many of the first Groups give rights only through GroupAliases. Their names need not be unique,
	// and the account may have been read before a reload gave rights to such a name.
	DirectoryGroups int
	// AllowNets are lists of networks, each like Dovecot's allow_nets. The client must be in every list.
	AllowNets []string

	// PasswordID changes with the stored password. It is 0 if the source cannot tell, and has meaning only
	// within this process.
	PasswordID uint64
	Credential Credential // of whoever logged in, even if they act for this account

	Home       string // server on which a new user's mailbox shall be, "" for any
	Source     string // that knows the account, as the configuration calls it: "file", "ldap.NAME"; "" if none does
	Server     string // of the source, which has answered
	Entry      string // what the source itself calls the account
	Label      string // of the password that was right, where a user has several
	Subject    string // Proof.Subject of the login
	Typed      string // the name given at the login, if it is another one
	Mech       string // by which the user has logged in
	By         string // who has logged in, if he acts for the user
	ByAdmin    bool   // he is an administrator, who types names; a proxy has them from its users
	Remembered bool   // the source was not asked

	Shown    []string // groups that only a token names: the sources will not confirm them
	Unlisted bool     // no source knows the user, and he may be here all the same

	rank int // of its source in the chain
}

// Facts returns what the log says of a login beside the user's name.
func (a *Account) Facts() []any {
	var facts []any
	for _, f := range [][2]string{{"mech", a.Mech}, {"by", a.By}, {"typed", a.Typed}, {"source", a.Source}, {"label", a.Label}} {
		if f[1] != "" {
			facts = append(facts, f[0], f[1])
		}
	}
	if a.Remembered {
		facts = append(facts, "remembered", true)
	}
	return facts
}

// SourceError is the refusal or failure of one source.
type SourceError struct {
	Source string // as in Account
	Server string // "" if the source has none, or none answered
	Err    error
}

func (e *SourceError) Error() string { return e.Err.Error() }

// Unwrap returns what the source said.
func (e *SourceError) Unwrap() error { return e.Err }

// From says which server of a source gave an error. The chain adds the source.
func From(server string, err error) error { return &SourceError{Server: server, Err: err} }

// Source verifies passwords. Verify returns ErrUnknownUser, ErrRejected or ErrUnavailable (wrapped);
// it must honour ctx and be safe for concurrent use. It serves no pause: Mechanisms does.
type Source interface {
	Verify(ctx context.Context, user, password string, c Conn) (Account, error)
}

// AccountSource is a Source that knows accounts without a password, which certificates, tokens, tickets
// and authorization identities ask for. A directory may allow one protocol and refuse another, which is
// ErrUnknownUser too. A disabled, expired or locked account is returned with its State. Lookup returns ErrUnknownUser or ErrUnavailable (wrapped).
type AccountSource interface {
	Source
	Lookup(ctx context.Context, user string, c Conn) (Account, error)
}

// KeySource is a Source that holds SCRAM keys.
type KeySource interface {
	Source
	// KeyMechs returns the SCRAM mechanisms for which every account has keys. A mechanism that
	// works for some accounts only must not be offered: clients choose it and do not fall back.
	KeyMechs() []string
	// Keys returns a user's keys for SCRAM-SHA-1 or SCRAM-SHA-256, ErrUnknownUser or
	// ErrUnavailable (wrapped).
	Keys(ctx context.Context, user, mech string) (StoredKeys, error)
}

// StoredKeys is what a server keeps for one account and one SCRAM hash (RFC 5802 section 5.1).
type StoredKeys struct {
	Account Account
	pwhash.Keys
	// Other are the keys of another valid password, with the same salt and iteration count; nil for none.
	Other *StoredKeys
}

// Result is the outcome of a successful exchange.
type Result struct {
	Authc string // who proved to be there: the basis of roles
	Authz string // whom the session acts as; equal to Authc unless Authc may act for others
	// Secret is nil without Config.KeepSecrets, and empty after a login without a password.
	Secret *Secret
	// Account is that of Authz.
	Account
}

// LoginNames extracts the user from a name that a client sent.
type LoginNames interface {
	User(login string) string
}

func (c Conn) user(login string) string {
	if c.Login == nil || login == "" {
		return login
	}
	return c.Login.User(login)
}
