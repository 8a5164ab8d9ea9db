package service

import (
	"context"
	"iter"
	"slices"
	"strings"

	"murder/cluster/peer/identity"
	"murder/fsm"
)

// Reply is one node's response.
type Reply[Out any] struct {
	Node fsm.Node
	Out  Out
	Err  error // the node was unreachable, or refused
}

// Nodes returns the members that match, sorted by ID.
func Nodes(v *fsm.View, match func(fsm.Node) bool) []fsm.Node {
	return slices.DeleteFunc(slices.Collect(v.Nodes), func(n fsm.Node) bool { return !match(n) })
}

// Parallel starts a task for every node at once. Its result can be read once, and yields as the tasks end. Stopping early
// ends no task.
func Parallel[T any](nodes []fsm.Node, task func(fsm.Node) T) iter.Seq[T] {
	results := make(chan T, len(nodes))
	for _, node := range nodes {
		go func() { results <- task(node) }()
	}

	return func(yield func(T) bool) {
		for range nodes {
			if !yield(<-results) {
				return
			}
		}
	}
}

// Each sends a request to some nodes in Parallel, and yields the replies as they arrive. The only time limit is that of ctx.
func (m Method[In, Out]) Each(ctx context.Context, h *Host, nodes []fsm.Node, in In) iter.Seq[Reply[Out]] {
	return Parallel(nodes, func(node fsm.Node) Reply[Out] {
		out, err := m.Call(ctx, h, node, in)
		return Reply[Out]{node, out, err}
	})
}

// Collect is Each, but waits for all replies, and sorts them by node ID.
func (m Method[In, Out]) Collect(ctx context.Context, h *Host, nodes []fsm.Node, in In) []Reply[Out] {
	return slices.SortedFunc(m.Each(ctx, h, nodes, in), byNode)
}

func byNode[Out any](a, b Reply[Out]) int { return strings.Compare(a.Node.ID, b.Node.ID) }

// AskAll sends a request to every member and returns the replies, sorted by node ID. Only a coordinator may query other
// nodes. A frontend sends a Relayed call through the leader; otherwise a node gets just its own reply.
func (m Method[In, Out]) AskAll(ctx context.Context, h *Host, in In) []Reply[Out] {
	ctx, cancel := context.WithTimeout(ctx, 3*CallTimeout)
	defer cancel()
	if h.Member() && h.Role == identity.Coordinator {
		return m.Collect(ctx, h, Nodes(h.State(), func(n fsm.Node) bool { return m.sendsTo(h, n.ID) }), in)
	}

	own := m.Each(ctx, h, []fsm.Node{h.Node(h.ID)}, in)
	replies := slices.AppendSeq(m.relay(ctx, h, in), own)
	slices.SortFunc(replies, byNode)
	return replies
}

// Surveyed is what the nodes responded to a call that returns a list.
type Surveyed[T any] struct {
	Items   []T
	Missing map[string]string // why a node gave none
	Only    string            // this node, if it could not query the others
}

// Survey is AskAll for a call that returns a list. It concatenates the lists.
func Survey[In, T any](ctx context.Context, h *Host, m Method[In, []T], in In) Surveyed[T] {
	replies := m.AskAll(ctx, h, in)
	s := Surveyed[T]{Missing: make(map[string]string)}
	if h.Role != identity.Coordinator && len(replies) == 1 {
		s.Only = h.ID
	}

	for _, r := range replies {
		if r.Err != nil {
			s.Missing[r.Node.ID] = r.Err.Error()
		}
		s.Items = append(s.Items, r.Out...)
	}
	return s
}
