package admin

// The endpoints of package removal.
var (
	ListRemoved = Endpoint[None, []RemovedNode]{Method: "GET", Path: "/v1/cluster/removed", Access: AccessRead,
		Summary: "List the nodes that have not confirmed their removal."}
	ConfirmRemoved = Endpoint[None, None]{Method: "DELETE", Path: "/v1/cluster/removed/{id}", Access: AccessAdmin, Event: "confirmed as stopped",
		Summary: "Record that a removed node has been stopped."}
)

// RemovedNode is a former member that has not confirmed its removal. It may still be running, without contact to any coordinator.
type RemovedNode struct {
	ID        string `json:"id"`
	Address   string `json:"address"`
	Admission uint64 `json:"admission,omitempty"` // tells apart the nodes that have had this ID
}
