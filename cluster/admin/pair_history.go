package admin

import "time"

// PathPairHistory returns a PairHistory for each pair.
const PathPairHistory = "/v1/backends/replicas/protection"

// PairState is how well a pair protected its mail. A greater one is worse. The numbers are stored, and part of the API.
type PairState int8

// The values of PairState.
const (
	PairUnknown PairState = iota
	PairProtected
	PairAsynchronous
	PairUnprotected
	PairNoReplica
	PairDeferring
	PairUnreachable
)

// LagUnknown is the lag of a minute in which none was measured.
const LagUnknown = -1

// PairHistory has the worst state and the highest lag of each minute from Start on. Both lists have the same length.
type PairHistory struct {
	Backend    string      `json:"backend"` // the server that has the pair's users now
	Start      time.Time   `json:"start"`
	States     []PairState `json:"states"`
	LagSeconds []int32     `json:"lag_seconds"`
}
