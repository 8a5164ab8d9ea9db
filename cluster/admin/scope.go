package admin

import (
	"context"
	"net/http"
)

// AllParam is the parameter of the lists that a frontend limits to itself by default. Programs add up those lists.
var AllParam = Param{Name: "all", Switch: true, Summary: "a frontend includes the other nodes, as a coordinator always does"}

type ownOnlyKey struct{}

// Scoped applies a request's AllParam to its context.
func Scoped(ctx context.Context, r *http.Request) context.Context {
	return context.WithValue(ctx, ownOnlyKey{}, !r.URL.Query().Has(AllParam.Name))
}

// OwnOnly reports whether a frontend must not query other nodes for this request.
func OwnOnly(ctx context.Context) bool { return ctx.Value(ownOnlyKey{}) == true }

// AllNodes returns a client whose lists of sessions and backends include all nodes, also at a frontend.
func (c *Client) AllNodes() *Client {
	all := *c
	all.allNodes = true
	return &all
}
