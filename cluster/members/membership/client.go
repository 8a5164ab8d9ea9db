package membership

import (
	"context"

	"murder/cluster/admin"
	"murder/cluster/consensus/commit"
	"murder/cluster/service"
)

// The leader serves these calls.
var (
	CallChange   = service.Method[Request, service.None]{Name: "member", Access: service.AnyMember}
	CallFinalize = service.Method[struct{}, admin.FinalizeAnswer]{Name: "finalize", Access: service.Coordinators}
)

// CallDrain returns the call by which the leader has a node "drain" or "undrain".
func CallDrain(do string) service.Method[struct{}, service.None] {
	return service.Method[struct{}, service.None]{Name: do, Access: service.Coordinators}
}

// Client sends an operator's membership changes to the leader, from any node.
type Client struct {
	host *service.Host
}

// NewClient returns a node's client.
func NewClient(h *service.Host) *Client { return &Client{h} }

// Promote makes a voter of a coordinator that has caught up. Without force it does not make the number of voters
// even.
func (c *Client) Promote(ctx context.Context, node string, force bool) error {
	return c.changeMember(ctx, Request{Do: "promote", Node: node, Force: force})
}

// Demote makes a learner of a voter, until it is promoted by hand.
func (c *Client) Demote(ctx context.Context, node string, voters ...string) error {
	return c.changeMember(ctx, Request{Do: "demote", Node: node, Voters: voters})
}

// Remove takes a node out of the cluster for good: its certificate is worth nothing from then on.
func (c *Client) Remove(ctx context.Context, node string, voters ...string) error {
	return c.changeMember(ctx, Request{Do: "remove", Node: node, Voters: voters})
}

// SetAddress tells the cluster where a node is. A node that runs does so itself.
func (c *Client) SetAddress(ctx context.Context, node, address string) error {
	return c.changeMember(ctx, Request{Do: "address", Node: node, Address: address})
}

// Drain takes a node out of service and lets it run: it is no longer ready, the registry says draining,
// and it does not lead. It goes on to vote and to follow. Refused if the cluster could not do without the
// node. Undrain or a restart of the node ends it.
func (c *Client) Drain(ctx context.Context, node string) error {
	return c.changeMember(ctx, Request{Do: "drain", Node: node})
}

// Undrain puts a drained node back into service.
func (c *Client) Undrain(ctx context.Context, node string) error {
	return c.changeMember(ctx, Request{Do: "undrain", Node: node})
}

// Finalize raises the cluster version to what every registered node can speak. From then on no node can
// go back to a version of the program that does not know it. Where nothing is to be raised it does
// nothing; it is refused while a node is in the way.
func (c *Client) Finalize(ctx context.Context) (admin.FinalizeAnswer, error) {
	ctx, cancel := commit.WithDeadline(ctx)
	defer cancel()
	return CallFinalize.Leader(ctx, c.host, struct{}{})
}

func (c *Client) changeMember(ctx context.Context, req Request) error {
	ctx, cancel := commit.WithDeadline(ctx)
	defer cancel()
	_, err := CallChange.Leader(ctx, c.host, req)
	return err
}
