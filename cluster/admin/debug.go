package admin

// The endpoints of package debug.
var (
	ListDebugFiles = Endpoint[None, DebugIndex]{Method: "GET", Path: "/v1/debug", Access: AccessAdmin,
		Summary: "List the nodes and files that `murderctl debug` can collect here."}
	GetDebugFile = Endpoint[None, DebugFile]{Method: "GET", Path: "/v1/debug/{node}/{file}", Access: AccessAdmin,
		Summary: "Get a diagnostic file of this node or, on a coordinator, of any member.",
		Query:   []Param{{Name: "seconds", Summary: "length of the CPU profile, 1 to 20; default 1"}}}
)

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
