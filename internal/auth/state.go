package auth

import (
	"errors"
	"fmt"
)

// State says whether an account may log in. It applies to every credential: password, app password, token,
// ticket and certificate. An expired password is not a state, as it blocks only that password: see ErrExpired.
type State uint8

// Account states. A lock or an expiry date that does not apply right now is Active.
const (
	Active   State = iota
	Disabled       // by an administrator
	Expired        // the account's end date has passed
	Locked         // by a password policy, usually after too many wrong passwords
)

func (s State) String() string {
	return [...]string{Active: "active", Disabled: "disabled", Expired: "expired", Locked: "locked"}[s]
}

// StateError is a refusal because of the account's state, whatever the credential. It wraps ErrRejected.
//
// A source returns it from Verify when its server refuses a password check for that reason. A source that has
// found the account sets Account.State instead and returns no error.
type StateError struct {
	State  State
	Detail string // the source's own words, for the log: "data 775"
	Name   string // of the account, if the source has found it
}

func (e *StateError) Error() string {
	if e.Detail == "" {
		return fmt.Sprintf("%v: account %v", ErrRejected, e.State)
	}
	return fmt.Sprintf("%v: account %v (%s)", ErrRejected, e.State, e.Detail)
}

// Unwrap returns ErrRejected.
func (e *StateError) Unwrap() error { return ErrRejected }

// StateOf returns the state for which err refuses an account, or Active if err is no such refusal.
func StateOf(err error) State {
	if refused := (*StateError)(nil); errors.As(err, &refused) {
		return refused.State
	}
	return Active
}

// refusal returns why the account may not log in, or nil.
func (a *Account) refusal() error {
	if a.State == Active {
		return nil
	}
	return &StateError{State: a.State, Detail: a.StateDetail, Name: a.Name}
}

// active turns a source's answer about an inactive account into a refusal.
func active(a Account, err error) (Account, error) {
	if refused := a.refusal(); err == nil && refused != nil {
		return Account{}, &SourceError{Source: a.Source, Server: a.Server, Err: refused}
	}
	return a, err
}
