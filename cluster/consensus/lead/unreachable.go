package lead

import (
	"context"
	"slices"

	"github.com/hashicorp/raft"
)

// handOverIfUnreachable transfers the leadership if no other voter can connect to this node. Raft replicates over the
// leader's outgoing connections, so it would keep a leader to which nobody can forward a write.
func (t *Term) handOverIfUnreachable(ctx context.Context) {
	voters := Voters(t.Raft)
	isConnected := func(s raft.Server) bool { return string(s.ID) != t.ID && t.Silence(string(s.ID)) < stuckAfter }
	if len(voters) < 2 || slices.ContainsFunc(voters, isConnected) {
		return
	}

	// A process that was paused has heard nobody either, and has been replaced already.
	verifying, cancel := context.WithTimeout(ctx, t.Heartbeat)
	defer cancel()
	if err := Await(verifying, t.Raft.VerifyLeader()); err != nil {
		return
	}

	t.Log.Error("no other voter can connect to this leader", "hint", "check this host's firewall, load and limit on open files")
	t.Unstick(ctx)
}
