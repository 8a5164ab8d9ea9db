package admin

import "context"

// Caller is who sent a request. The listener establishes it, never the request.
type Caller struct {
	Name   string // empty if unauthenticated
	Access Access
	From   string // how the caller reached the node, for the audit log
	// Delegate lets the caller name the operator in a request. It is set on the admin socket, where the peer is
	// usually root and only murderctl knows who ran sudo.
	Delegate bool
	// Guard limits a caller with AccessHelpDesk, who can change nothing without one.
	Guard Guard
	// Refuse is set for a caller with AccessGuest, and says why it lacks AccessLocal, or returns nil to allow a request.
	Refuse func() *Error
}

type callerKey struct{}

// WithCaller returns a context for the requests of c.
func WithCaller(ctx context.Context, c Caller) context.Context {
	return context.WithValue(ctx, callerKey{}, c)
}

// CallerOf returns the caller of a request, or one without any access.
func CallerOf(ctx context.Context) Caller {
	c, _ := ctx.Value(callerKey{}).(Caller)
	return c
}

// Operator returns the name to record for a change, given the name that the request claims.
func (c Caller) Operator(claimed string) string {
	if c.Delegate && claimed != "" {
		return claimed
	}
	return c.Name
}
