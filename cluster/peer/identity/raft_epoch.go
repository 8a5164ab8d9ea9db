package identity

import (
	"fmt"
	"strconv"
	"strings"
)

// Protocols of the cluster port, told apart by ALPN.
const (
	ProtocolRaft = "murder-raft/1"
	ProtocolRPC  = "murder-rpc/1"
	ProtocolJoin = "murder-join/1" // no client certificate: the join token speaks for the node

	ProtocolTunnel = "murder-tunnel/1"

	// ProtocolReplication carries Cyrus's replication from an agent to a coordinator.
	ProtocolReplication = "murder-replication/1"

	// ProtocolRemoval lets a node ask whether it has been removed. Package removal verifies the certificates.
	ProtocolRemoval = "murder-removal/1"
)

// ProtocolBoot is the protocol of nodes that have no certificates yet.
const ProtocolBoot = "murder-boot/1"

// RaftProtocol is the ALPN name for raft connections in an epoch.
func RaftProtocol(epoch uint64) string {
	if epoch == 0 {
		return ProtocolRaft
	}
	return fmt.Sprintf("%s;epoch=%d", ProtocolRaft, epoch)
}

// RaftEpoch reads such a name.
func RaftEpoch(protocol string) (epoch uint64, ok bool) {
	rest, ok := strings.CutPrefix(protocol, ProtocolRaft)
	if !ok || rest == "" {
		return 0, ok
	}
	number, ok := strings.CutPrefix(rest, ";epoch=")
	epoch, err := strconv.ParseUint(number, 10, 64)
	return epoch, ok && err == nil
}
