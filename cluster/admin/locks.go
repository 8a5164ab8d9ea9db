package admin

import "time"

// The routes of user locks.
const (
	PathLock   = "/v1/users/lock"
	PathUnlock = "/v1/users/unlock"
	PathLocks  = "/v1/users/locks"
	PathRevoke = "/v1/users/revoke"
)

// LockRequest locks or unlocks a user.
type LockRequest struct {
	User   string `json:"user"` // any login name or address of the user
	Reason string `json:"reason,omitempty"`
	Force  bool   `json:"force,omitempty"` // lock a name that has neither an account nor a mailbox
	By     string `json:"by,omitempty"`
	Reset  string `json:"reset,omitempty"` // what to remove instead of a lock: "binding" or "revocations"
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

// RevokeRequest reports that a line of a file of users or app passwords was removed or replaced. The digests are auth.Digest's.
type RevokeRequest struct {
	File     string `json:"file"`
	User     string `json:"user"`
	Label    string `json:"label,omitempty"`    // of an app password
	Old      string `json:"old,omitempty"`      // digest of the former line; "" for a new user
	New      string `json:"new,omitempty"`      // digest of the line that replaces it
	Contents string `json:"contents,omitempty"` // digest of its password and rights, without the line's salt
}

// RevokeReport says which frontends may still accept the credential.
type RevokeReport struct {
	Missing map[string]string `json:"missing,omitempty"` // nodes whose own lines are unknown, and why
}
