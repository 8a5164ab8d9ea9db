// Package kerberos accepts tickets: the SASL mechanism GSSAPI (RFC 4752) with Kerberos 5 (RFC 4121).
//
// There is no security layer, so it belongs under TLS. Each answer to a client brings a fresh key, which only the
// holder of the ticket can read: a recorded login is worth nothing, and no memory of past tickets is needed.
package kerberos

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"log/slog"
	"os"
	"path/filepath"
	"strings"
	"sync"
	"time"

	"github.com/emersion/go-sasl"
	"github.com/jcmturner/gokrb5/v8/crypto"
	"github.com/jcmturner/gokrb5/v8/iana/etypeID"
	"github.com/jcmturner/gokrb5/v8/keytab"
	"github.com/jcmturner/gokrb5/v8/messages"
	"github.com/jcmturner/gokrb5/v8/types"

	"murder/internal/auth"
	"murder/internal/auth/template"
	"murder/internal/textfile"
)

// Source is the name of tickets in the log.
const Source = "kerberos"

// skew is how far clocks may differ. RFC 4120 section 1.6 calls five minutes usual.
const skew = 5 * time.Minute

// Config says whose tickets are accepted.
type Config struct {
	Keytab        string // file
	Realm         string // of the users
	Name          string // what the sources call a user, a template; "" is "%n"
	AcceptUnknown bool
	Logger        *slog.Logger // nil discards
}

// Acceptor accepts tickets. It is safe for concurrent use.
type Acceptor struct {
	cfg  Config
	name template.Template

	mu   sync.Mutex
	keys *keytab.Keytab // the last that could be read
	seen os.FileInfo    // of the file that they came from
	bad  bool           // a failure to read the file has been logged
}

// New returns the acceptor. The keytab is read now, and again when it changes.
func New(cfg Config) (*Acceptor, error) {
	if cfg.Name == "" {
		cfg.Name = "%n"
	}
	name, err := template.Parse(cfg.Name, "")
	cfg.Logger = cmp.Or(cfg.Logger, slog.New(slog.DiscardHandler))
	a := &Acceptor{cfg: cfg, name: name}
	_, _ = a.load() // a failure is logged, and must not keep other logins from working
	return a, err
}

// Mechanism returns GSSAPI, for connections on which nobody can listen.
func (a *Acceptor) Mechanism() auth.Mechanism {
	return auth.Mechanism{
		Usable: func(c auth.Conn) bool { return services[c.Protocol] != "" && c.Private() },
		Start: func(_ context.Context, c auth.Conn, proven auth.Proven) sasl.Server {
			return &server{acceptor: a, conn: c, proven: proven}
		},
	}
}

// services are the names in tickets. Cyrus: imapd, pop3d and timsieved call themselves so. RFC 4954 section 4 names smtp.
var services = map[string]string{"imap": "imap", "pop3": "pop", "sieve": "sieve", "smtp": "smtp"}

// load returns the keys of the keytab. While it cannot be read, as during a copy, the last good keys stay in use.
func (a *Acceptor) load() (*keytab.Keytab, error) {
	a.mu.Lock()
	defer a.mu.Unlock()
	info, err := os.Stat(a.cfg.Keytab)
	if err == nil && a.seen != nil && os.SameFile(info, a.seen) && info.ModTime().Equal(a.seen.ModTime()) && info.Size() == a.seen.Size() {
		return a.keys, nil
	}
	var keys *keytab.Keytab
	if err == nil {
		keys, err = ReadKeytab(a.cfg.Keytab)
	}
	if err == nil {
		a.keys, a.seen, a.bad = keys, info, false
		return keys, nil
	}
	if !a.bad {
		a.bad = true
		a.cfg.Logger.Error("keytab cannot be read; keeping the last good keys, if any", "file", a.cfg.Keytab, "err", err)
	}
	if a.keys == nil {
		return nil, err
	}
	return a.keys, nil
}

// ReadKeytab reads a keytab. Its errors are safe to log; those of gokrb5's Unmarshal quote the file, keys included.
func ReadKeytab(path string) (keys *keytab.Keytab, err error) {
	data, err := textfile.ReadRaw(path)
	if err != nil {
		return nil, err
	}
	corrupt := fmt.Errorf("%s is truncated, corrupt or not a keytab: copy it again, and check it with klist -k", path)
	defer func() {
		if recover() != nil { // the library trusts the lengths in the file
			keys, err = nil, corrupt
		}
	}()
	if keys = keytab.New(); keys.Unmarshal(data) != nil || len(keys.Entries) == 0 {
		return nil, corrupt
	}
	return keys, nil
}

// unusable names the key types that a KDC may choose and that do not work here. The session key must be AES: gokrb5
// lacks Camellia, and with RC4 or DES3 clients expect the older token formats of RFC 4757 and RFC 1964.
var unusable = map[int32]string{
	etypeID.DES3_CBC_SHA1_KD: "des3-cbc-sha1", etypeID.RC4_HMAC: "arcfour-hmac (RC4)",
	etypeID.CAMELLIA128_CTS_CMAC: "camellia128-cts-cmac", etypeID.CAMELLIA256_CTS_CMAC: "camellia256-cts-cmac",
}

// checkKeyTypes explains a failure that is due to the type of the ticket's key or, once that is decrypted, of its
// session key.
func checkKeyTypes(t *messages.Ticket) error {
	const advice = "give the service AES keys at the KDC (Active Directory: msDS-SupportedEncryptionTypes)"
	if _, err := crypto.GetEtype(t.EncPart.EType); err != nil {
		return refuse("the ticket is encrypted with %s, which is not supported: %s", cmp.Or(unusable[t.EncPart.EType], fmt.Sprint("key type ", t.EncPart.EType)), advice)
	}
	if name := unusable[t.DecryptedEncPart.Key.KeyType]; name != "" {
		return refuse("the session key is %s, which is not supported: %s", name, advice)
	}
	return nil
}

// accept verifies a client's request for a protocol.
func (a *Acceptor) accept(req *messages.APReq, c auth.Conn) error {
	service := services[c.Protocol]
	wanted := req.Ticket.SName
	if len(wanted.NameString) == 0 || wanted.NameString[0] != service {
		return refuse("ticket is for %s, not for %s/...", wanted.PrincipalNameString(), service)
	}
	keys, err := a.load()
	if err != nil {
		return fmt.Errorf("%w: reading the keytab: %w", auth.ErrUnavailable, err)
	}
	if err := lacks(keys, req, filepath.Base(a.cfg.Keytab)); err != nil {
		return err
	}
	ok, err := req.Verify(keys, skew, types.HostAddressFromNetIP(c.Peer.Addr().Unmap().AsSlice()), nil)
	if err := checkKeyTypes(&req.Ticket); err != nil {
		return err
	}
	if apart := time.Since(req.Authenticator.CTime).Round(time.Second); !req.Authenticator.CTime.IsZero() && apart.Abs() > skew {
		return refuse("the clocks differ by %v", apart.Abs())
	}
	switch {
	case err != nil:
		return refuse("%w", err)
	case !ok:
		return refuse("the ticket is not valid")
	case !strings.EqualFold(req.Ticket.DecryptedEncPart.CRealm, a.cfg.Realm):
		return refuse("%s@%s is not in realm %s", req.Authenticator.CName.PrincipalNameString(), req.Ticket.DecryptedEncPart.CRealm, a.cfg.Realm)
	}
	return nil
}

// lacks explains why the keytab has no key for a ticket.
func lacks(keys *keytab.Keytab, req *messages.APReq, file string) error {
	t := &req.Ticket
	if _, _, err := keys.GetEncryptionKey(t.SName, t.Realm, t.EncPart.KVNO, t.EncPart.EType); err == nil {
		return nil
	}
	var have []string
	for _, e := range keys.Entries {
		if strings.Join(e.Principal.Components, "/") == t.SName.PrincipalNameString() && e.Principal.Realm == t.Realm {
			have = append(have, fmt.Sprint(e.KVNO))
		}
	}
	if len(have) == 0 {
		return refuse("no key for %s@%s in %s", t.SName.PrincipalNameString(), t.Realm, file)
	}
	return refuse("no key for %s, number %d, in %s: it has %s; add the new key to the keytab",
		t.SName.PrincipalNameString(), t.EncPart.KVNO, file, strings.Join(have, ", "))
}

func refuse(format string, args ...any) error {
	return fmt.Errorf("%w: %w", auth.ErrRejected, fmt.Errorf(format, args...))
}

// proof says whom a verified ticket belongs to.
func (a *Acceptor) proof(req *messages.APReq) auth.Proof {
	name, realm := req.Authenticator.CName.PrincipalNameString(), req.Ticket.DecryptedEncPart.CRealm
	values := template.Values{'u': name + "@" + realm, 'n': name, 'd': realm}
	return auth.Proof{Source: Source, Name: a.name.Fill(values, func(s string) string { return s }),
		AcceptUnknown: a.cfg.AcceptUnknown, UnknownDomains: []string{"*"}} // the realm has been checked
}

var errToken = errors.New("expected a Kerberos token")
