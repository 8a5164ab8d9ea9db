package fsm

import "strings"

const (
	maxUserLocks  = 100_000
	reservedLocks = 50_000 // further ones, for coordinators
	maxLockedName = 512
)

// UserLock bars a user from logging in. It is kept by name, so it does not depend on where the user's mailboxes are.
type UserLock struct {
	User   string // canonical
	Reason string
	By     string
	At     int64 // Unix seconds
}

// LockUser locks a user, or replaces the reason of a lock.
type LockUser struct{ Lock UserLock }

// UnlockUser removes a lock; RefusedUnknown if there is none.
type UnlockUser struct{ User string }

const (
	kindLockUser kind = 91 + iota
	kindUnlockUser
)

func (LockUser) kind() kind   { return kindLockUser }
func (UnlockUser) kind() kind { return kindUnlockUser }

// lockName gives one lock to the names that have one inbox: the map writes the user jane.doe as jane^doe.
func lockName(user string) string { return strings.ReplaceAll(user, "^", ".") }

// lockLimit is how many locks a coordinator's command may leave. Frontends and renames cannot use up its reserve.
func (m *Machine) lockLimit() int {
	if m.clusterVersion < Version7 {
		return maxUserLocks
	}
	return maxUserLocks + reservedLocks
}

func (m *Machine) lockUser(l UserLock, limit int) Result {
	l.User = lockName(l.User)
	if l.User == "" || len(l.User) > maxLockedName {
		return Result{Refusal: RefusedUnknown, Detail: "not a user name"}
	}
	if _, known := m.locks.get(l.User); !known && m.locks.len() >= limit {
		return Result{Refusal: RefusedFull, Detail: "too many locked users"}
	}
	l.Reason, l.By = clip(l.Reason, maxAuditField), clip(l.By, maxAuditField)
	m.locks.set(l.User, l)
	return Result{}
}

func (m *Machine) unlockUser(user string) Result {
	if _, ok := m.locks.delete(lockName(user)); !ok {
		return Result{Refusal: RefusedUnknown, Detail: clip(user, maxAuditField)}
	}
	return Result{}
}

// UserLock returns the lock of a user, by canonical name.
func (v *View) UserLock(user string) (UserLock, bool) { return getRow(v.locks, lockName(user)) }

// UserLocks walks the locks by user.
func (v *View) UserLocks(yield func(UserLock) bool) { eachRow(v.locks, yield) }

func appendUserLock(dst []byte, l UserLock) []byte {
	return appendInt(appendString(appendString(appendString(dst, l.User), l.Reason), l.By), l.At)
}

func readUserLock(r *reader) UserLock {
	return UserLock{User: r.string(), Reason: r.string(), By: r.string(), At: r.int()}
}
