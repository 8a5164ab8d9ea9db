package admin

import "time"

// The routes of user locks.
const (
	PathLock   = "/v1/users/lock"
	PathUnlock = "/v1/users/unlock"
	PathLocks  = "/v1/users/locks"
)

// LockRequest locks or unlocks a user.
type LockRequest struct {
	User   string `json:"user"` // any login name or address of the user
	Reason string `json:"reason,omitempty"`
	Force  bool   `json:"force,omitempty"` // lock a name that has neither an account nor a mailbox
	By     string `json:"by,omitempty"`
}

// UserLock is an administrator's lock of a user.
type UserLock struct {
	User   string    `json:"user"`
	Reason string    `json:"reason"`
	By     string    `json:"by,omitempty"`
	Since  time.Time `json:"since"`
}

// LockReport is the lock that was set or removed.
type LockReport struct {
	UserLock
	Disconnected int               `json:"disconnected"`      // sessions
	Missing      map[string]string `json:"missing,omitempty"` // nodes that have not confirmed the change
	Only         string            `json:"only,omitempty"`    // as in SessionList
	Removed      []RemovedNode     `json:"removed,omitempty"` // former members that never get the change, and may still be running
}
