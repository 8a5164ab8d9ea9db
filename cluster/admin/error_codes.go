package admin

// ErrorCode names the cause of an error for programs, because its text may change. Most errors have none, and 0.6.0 sends none.
type ErrorCode string

// The values of ErrorCode. errorCodes explains them.
const (
	CodeRegistered    ErrorCode = "already-registered"
	CodeOtherCluster  ErrorCode = "other-cluster"
	CodeUnknownServer ErrorCode = "unknown-server"
	CodeCyrusTooOld   ErrorCode = "cyrus-too-old"
)

const errorCodes = "`" + CodeRegistered + "`: the backend to add is registered. " +
	"`" + CodeOtherCluster + "`: a node with another cluster ID or CA responds at a member's address. " +
	"`" + CodeUnknownServer + "`: the backend is neither registered nor configured. " +
	"`" + CodeCyrusTooOld + "`: the backend's Cyrus is older than 3.2. Later releases may add codes."
