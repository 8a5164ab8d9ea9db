package admin

import "time"

// GetPairHistory is served by package pairhistory.
var GetPairHistory = Endpoint[None, []PairHistory]{Method: "GET", Path: "/v1/backends/replicas/protection", Access: AccessRead,
	Summary: "List each pair's [state and lag](../guides/console.md#history-of-a-pair) for each minute of the last day."}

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
