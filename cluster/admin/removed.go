package admin

// PathRemoved lists the unconfirmed removals. DELETE on PathRemoved/ID confirms one.
const PathRemoved = "/v1/cluster/removed"

// RemovedNode is a former member that has not confirmed its removal. It may still be running, without contact to any coordinator.
type RemovedNode struct {
	ID        string `json:"id"`
	Address   string `json:"address"`
	Admission uint64 `json:"admission,omitempty"` // tells apart the nodes that have had this ID
}
