package admin

// PathDebug lists the diagnostic files. PathDebug/NODE/FILE returns one.
const PathDebug = "/v1/debug"

// MaxProfileSeconds is the longest CPU profile.
const MaxProfileSeconds = 20

// DebugIndex says which diagnostic files a node can collect.
type DebugIndex struct {
	Nodes   []string          `json:"nodes"`
	Files   []string          `json:"files"`             // of each node
	Missing map[string]string `json:"missing,omitempty"` // why other members are not in nodes
}

// DebugFile is one diagnostic file of one node.
type DebugFile struct {
	Data  []byte `json:"data,omitempty"`
	Error string `json:"error,omitempty"` // the node has responded, but cannot create this file
}
