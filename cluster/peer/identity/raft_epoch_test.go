package identity

import "testing"

func TestRaftProtocol(t *testing.T) {
	t.Parallel()
	for _, epoch := range []uint64{0, 1, 17} {
		if got, ok := RaftEpoch(RaftProtocol(epoch)); !ok || got != epoch {
			t.Errorf("epoch %d comes back as %d, %v", epoch, got, ok)
		}
	}
	for _, p := range []string{"", ProtocolRPC, ProtocolRaft + "2", ProtocolRaft + ";epoch=", ProtocolRaft + ";epoch=x"} {
		if epoch, ok := RaftEpoch(p); ok {
			t.Errorf("%q: epoch %d", p, epoch)
		}
	}
}
