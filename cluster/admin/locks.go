package admin

import "time"

// The endpoints of package userlock.
var (
	LockUser = Endpoint[LockRequest, LockReport]{Method: "POST", Path: "/v1/users/lock", Access: AccessHelpDesk, Event: "locked",
		Summary: "Refuse a user's logins on all frontends, and close their sessions. Mail is still delivered."}
	UnlockUser = Endpoint[LockRequest, LockReport]{Method: "POST", Path: "/v1/users/unlock", Access: AccessHelpDesk, Event: "unlocked",
		Summary: "Remove a user's lock. With `reset`, remove the user's token `binding` or `revocations` instead."}
	RevokeCredential = Endpoint[RevokeRequest, RevokeReport]{Method: "POST", Path: "/v1/users/revoke", Access: AccessAdmin, Event: "checked for credentials to revoke",
		Summary: "Make all frontends refuse a line that was removed or replaced in one frontend's file of users or app passwords."}
	ListLocks = Endpoint[None, []UserLock]{Method: "GET", Path: "/v1/users/locks", Access: AccessRead,
		Summary: "List the locked users."}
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
