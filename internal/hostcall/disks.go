package hostcall

import "time"

// Disks describes the host's Cyrus server. With true, it first writes that server's file systems to stable storage.
const Disks Request[bool, DiskState] = "disks"

// DiskState is also part of the protocol between nodes.
type DiskState struct {
	Server string        `json:"server"`
	Uptime time.Duration `json:"uptime"` // of Cyrus's master
	// NeedsFlush is false where Cyrus's own fsync calls are enough.
	NeedsFlush bool `json:"needs_flush,omitempty"`
}
