package admin

// GetPendingConfig is served by the daemon.
var GetPendingConfig = Endpoint[None, PendingConfig]{Method: "GET", Path: "/v1/config/pending", Access: AccessAdmin,
	Summary: "List the keys in the node's file that wait for a reload or a restart."}

// PendingConfig names the keys whose values in a node's file are not in use yet, by what applies them.
type PendingConfig struct {
	Reload  []string `json:"reload"`
	Restart []string `json:"restart"`
}

// ChangeCheck says whether a command would change anything.
type ChangeCheck struct {
	Changed    bool `json:"changed"`
	NeedsToken bool `json:"needs_token,omitempty"` // only from backend join
}
