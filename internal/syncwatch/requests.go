package syncwatch

import "murder/internal/hostcall"

// handlers lists all that the agent can request. The agent is less trusted than Cyrus's user: no request names a path or a program.
func (c cyrus) handlers() hostcall.Handlers {
	h := hostcall.Handlers{}
	return h
}
