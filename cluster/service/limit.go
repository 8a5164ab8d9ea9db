package service

import "murder/cluster/peer/outcome"

// The calls that run at the same time on one connection.
const maxCalls, maxWaitingCalls = 32, 16384

// CallLimit admits the calls of one connection, one after another. At the limit it blocks, but refuses a Waiting call.
type CallLimit func(name string) (release func(), err error)

// NewCallLimit returns the limit for a new connection.
func (h *Host) NewCallLimit() CallLimit {
	ordinary, waiting := make(chan struct{}, maxCalls), make(chan struct{}, maxWaitingCalls)
	return func(name string) (func(), error) {
		if !h.calls[name].waits {
			ordinary <- struct{}{}
			return func() { <-ordinary }, nil
		}

		select {
		case waiting <- struct{}{}:
			return func() { <-waiting }, nil
		default:
			return nil, outcome.Refuse("%d requests of the same node are waiting already", maxWaitingCalls)
		}
	}
}
