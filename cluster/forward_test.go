package cluster

import (
	"bytes"
	"testing"

	"murder/cluster/consensus/commit"
	"murder/cluster/peer/identity"
	"murder/cluster/peer/transport"
	"murder/fsm"
)

func FuzzFrames(f *testing.F) {
	f.Add(transport.AppendFrame(nil, transport.FrameResults, 7, func(b []byte) []byte {
		return appendResults(b, 5, []fsm.Result{{Detail: "x", Proposer: 3, Repeat: true}})
	}))
	f.Add(transport.AppendFrame(nil, transport.FramePropose, 9, func(b []byte) []byte {
		return appendUnit(b, commit.NewUnit("flow", fsm.Envelope{Command: fsm.Empty{}}))
	}))
	f.Fuzz(func(t *testing.T, data []byte) {
		fr, err := transport.ReadFrame(bytes.NewReader(data))
		if err != nil {
			return
		}
		decodeUnit(fr.Payload, identity.Member{Node: "n", Role: identity.Frontend}, fsm.New().View())
		index, results, err := decodeResults(fr.Payload)
		if err != nil {
			return
		}
		again := appendResults(nil, index, results)
		i2, r2, err := decodeResults(again)
		if err != nil || i2 != index || len(r2) != len(results) {
			t.Fatalf("does not survive a round trip: %v", err)
		}
	})
}
