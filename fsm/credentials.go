package fsm

import "strings"

const (
	maxRevocations  = 200_000 // a further one replaces the oldest
	maxBindings     = 1_000_000
	maxCredentialID = 64
	// MaxCredentialRows is the most that one PutCredentials takes.
	MaxCredentialRows = 1000
)

// CredentialState is what the cluster knows about a credential. Never renumber.
type CredentialState byte

// The states.
const (
	CredentialCleared  CredentialState = iota // only in a command: removes the row
	CredentialBound                           // a token's subject, and no other, logs in as the user
	CredentialReplaced                        // a line of a users file whose account has another line now
	CredentialRemoved                         // a line of a users file, or an app password, that no longer exists
)

// Credential is a binding or a revocation. A user has at most one binding, and a subject at most one user.
type Credential struct {
	User  string // canonical
	ID    string // a digest of the subject, or of the stored password
	State CredentialState
	Index uint64 // set by the machine
}

// PutCredentials applies its rows in order. It skips a binding that conflicts with another (RefusedChanged), or for which
// there is no room (RefusedFull). A cleared row without an ID removes the user's binding.
type PutCredentials struct{ Rows []Credential }

const kindPutCredentials kind = 110

func (PutCredentials) kind() kind { return kindPutCredentials }

func (c Credential) key() string {
	if c.State == CredentialBound {
		return credentialKey(c.User, "")
	}
	return credentialKey(c.User, c.ID)
}

func credentialKey(user, id string) string { return lockName(user) + "\x00" + id }

// Valid reports whether the machine accepts a row.
func (c Credential) Valid() bool {
	return c.User != "" && len(c.User) <= maxLockedName && !strings.Contains(c.User, "\x00") && len(c.ID) <= maxCredentialID &&
		c.State <= CredentialRemoved && (c.ID != "" || c.State == CredentialCleared)
}

func (m *Machine) putCredentials(c PutCredentials) (result Result) {
	if len(c.Rows) > MaxCredentialRows {
		return Result{Refusal: RefusedFull, Detail: "too many credentials in one command"}
	}

	for _, row := range c.Rows {
		row.User, row.Index = lockName(row.User), m.index
		switch {
		case !row.Valid():
			result = Result{Refusal: RefusedUnknown, Detail: "not a credential"}
		case row.State == CredentialCleared:
			m.dropCredential(row.key())
		case row.State != CredentialBound:
			m.revokeCredential(row)
		case !mayBind(&m.credentials.rows, m.subjects, row.User, row.ID):
			result = Result{Refusal: RefusedChanged, Detail: "the user or the subject is already bound"}
		case m.subjects.Len() >= maxBindings:
			result = Result{Refusal: RefusedFull, Detail: "too many token bindings"}
		default:
			m.setCredential(row)
		}
	}
	return result
}

func (m *Machine) revokeCredential(c Credential) {
	m.setCredential(c)
	if m.revocations.Len() > maxRevocations {
		oldest, _ := m.revocations.Min()
		m.dropCredential(oldest.t)
	}
}

func (m *Machine) setCredential(c Credential) {
	m.dropCredential(c.key())
	m.credentials.set(c.key(), c)
	if c.State == CredentialBound {
		m.subjects.Set(indexKey{s: c.ID})
	} else {
		m.revocations.Set(indexKey{n: c.Index, t: c.key()})
	}
}

func (m *Machine) dropCredential(key string) {
	c, existed := m.credentials.delete(key)
	if c.State == CredentialBound {
		m.subjects.Delete(indexKey{s: c.ID})
	} else if existed {
		m.revocations.Delete(indexKey{n: c.Index, t: key})
	}
}

func (m *Machine) lastRevocation() uint64 {
	newest, _ := m.revocations.Max()
	return newest.n
}

func mayBind(rows rowReader[string, *Credential], subjects *index, user, subject string) bool {
	if binding, bound := getRow(rows, credentialKey(user, "")); bound {
		return binding.ID == subject
	}
	_, taken := subjects.Get(indexKey{s: subject})
	return !taken
}

// MayBind reports whether a user and a subject are bound to each other, or both unbound.
func (v *View) MayBind(user, subject string) bool {
	return mayBind(v.credentials, v.subjects, user, subject)
}

// Bound reports whether a user has a binding.
func (v *View) Bound(user string) bool {
	_, bound := v.credentials.Get(credentialKey(user, ""))
	return bound
}

// Revocations returns a user's revoked credentials.
func (v *View) Revocations(user string) (list []Credential) {
	if v.lastRevocation == 0 {
		return nil
	}

	binding := credentialKey(user, "")
	v.credentials.Ascend(binding+"\x00", func(key string, c *Credential) bool {
		if !strings.HasPrefix(key, binding) {
			return false
		}
		list = append(list, *c)
		return true
	})
	return list
}

// LastRevocation is the log index of the newest revocation, or 0.
func (v *View) LastRevocation() uint64 { return v.lastRevocation }

// Credentials walks all bindings and revocations, by user.
func (v *View) Credentials(yield func(Credential) bool) { eachRow(v.credentials, yield) }

func appendCredential(dst []byte, c Credential) []byte {
	return appendUint(append(appendString(appendString(dst, c.User), c.ID), byte(c.State)), c.Index)
}

func readCredential(r *reader) Credential {
	return Credential{User: r.string(), ID: r.string(), State: CredentialState(r.byte()), Index: r.uint()}
}
