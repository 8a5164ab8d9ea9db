package hostcall

// Limits reports what the host's Cyrus server can run out of.
const Limits Request[struct{}, HostLimits] = "limits"

// HostLimits is also part of the protocol between nodes.
type HostLimits struct {
	Server      string      `json:"server"`
	Directories []Directory `json:"directories"`
	MaxChild    map[int]int `json:"maxchild"` // by TCP port; absent for no limit
}

// Directory is one of Cyrus's directories, with the state of its file system.
type Directory struct {
	Option   string `json:"option"` // in imapd.conf; for a mount below that directory, followed by the rest of its path
	Path     string `json:"path"`
	Device   uint64 `json:"device"`
	NewUsers bool   `json:"new_users"` // a new user's files go there
	Bytes    Usage  `json:"bytes"`
	Inodes   Usage  `json:"inodes"` // zero on Btrfs, which has no such limit
}

// Usage leaves out what is reserved for root, as df does.
type Usage struct {
	Used uint64 `json:"used"`
	Free uint64 `json:"free"`
}
