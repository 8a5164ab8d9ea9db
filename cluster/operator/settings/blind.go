package settings

import (
	"bytes"
	"crypto/ecdh"
	"crypto/rand"
	"crypto/sha256"
	"fmt"
	"slices"

	"murder/internal/config"
)

// maxPrivate bounds the values of one request.
const maxPrivate = 10000

// blinder compares private values without sending a digest, against which passwords could be guessed offline.
//
// This is the Diffie-Hellman equality test. Nodes A and B have the random keys a and b, which never leave their processes.
// They send a·H(x) and b·H(y), and then each multiplies the other's point by its own key. The results are equal if x = y.
// A point reveals one bit of H(x): whether it lies on Curve25519 or on its twist.
type blinder struct{ key [32]byte }

func newBlinder() (b blinder) {
	rand.Read(b.key[:])
	return b
}

func (b blinder) blind(s config.Shared) ([]byte, error) {
	point := sha256.Sum256([]byte(s.Key + "\x00" + s.Value))
	return b.multiply(point[:])
}

// blindAgain multiplies the values whose key this node has. It skips a key if its own value is not among them: the node has
// restarted or reloaded since the first round.
func (b blinder) blindAgain(own, private []value) (points [][]byte, err error) {
	if len(private) > maxPrivate {
		return nil, fmt.Errorf("%d settings to compare: the limit is %d", len(private), maxPrivate)
	}
	current := slices.DeleteFunc(slices.Clone(own), func(o value) bool {
		return !slices.ContainsFunc(private, func(v value) bool { return bytes.Equal(v.Blinded, o.Blinded) })
	})

	points = make([][]byte, len(private))
	for i, v := range private {
		if !slices.ContainsFunc(current, v.sameKey) {
			continue
		}
		points[i], err = b.multiply(v.Blinded)
		if err != nil {
			return nil, err
		}
	}
	return points, nil
}

func (b blinder) multiply(point []byte) ([]byte, error) {
	key, err := ecdh.X25519().NewPrivateKey(b.key[:])
	if err != nil {
		return nil, err
	}
	public, err := ecdh.X25519().NewPublicKey(point)
	if err != nil {
		return nil, err
	}
	return key.ECDH(public)
}

// twiceBlinded has the results of the second round, by the responding node and the point that it was sent.
type twiceBlinded map[[2]string][]byte

func pairUp(private []value, responses map[string][][]byte) twiceBlinded {
	t := twiceBlinded{}
	for node, points := range responses {
		for i := range min(len(points), len(private)) {
			t[[2]string{node, string(private[i].Blinded)}] = points[i]
		}
	}
	return t
}

func (t twiceBlinded) by(node string, v value) []byte { return t[[2]string{node, string(v.Blinded)}] }

func (t twiceBlinded) canCompare(v value) bool { return v.Blinded == nil || t.by(v.Node, v) != nil }

func (t twiceBlinded) equal(a, b value) bool {
	return a.Text == b.Text && bytes.Equal(t.by(a.Node, b), t.by(b.Node, a))
}
